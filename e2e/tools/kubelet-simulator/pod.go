package main

import (
	"crypto/sha256"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"
)

// Prefixes of the image tags that make a pod misbehave.
const (
	// The container runs, but never becomes ready.
	tagNeverReady = "never-ready"
	// The pod of a Job fails instead of succeeding.
	tagFails = "fails"
	// The first container crashes repeatedly. The pod stays ready, as under a liveness probe.
	tagRestarts = "restarts"
	// The same, but only once.
	tagRestartsOnce = "restarts-once"
	// The pod is ready until its first container crashes, as without a readiness probe, and then backs off.
	tagExits = "exits"
)

const (
	// A deleted pod with this label stays for its grace period.
	drainsLabel = "drains"
	// The label of the pods of an analysis Job.
	analysisLabel = "rollout.example.com/analysis"
	crashInterval = 3 * time.Second
)

type pod struct {
	Metadata metadata
	Spec     struct {
		NodeName    string
		HostNetwork bool
		Containers  []container
	}
	Status struct {
		Phase, PodIP      string
		Conditions        []condition
		ContainerStatuses []struct {
			container
			RestartCount int
		}
	}
}

type container struct{ Name, Image string }

func (c container) hasTag(prefix string) bool {
	return strings.Contains(path.Base(c.Image), ":"+prefix)
}

func (c container) status(ready bool, state object) object {
	_, isRunning := state["running"]
	return object{
		"name": c.Name, "image": c.Image, "imageID": c.Image,
		"ready": ready, "started": isRunning, "restartCount": 0, "state": state,
	}
}

// next returns the pod's next transition, or nil if it stays as it is.
func (p pod) next() *transition {
	isRunning, isDeleted := p.Status.Phase == "Running", p.Metadata.DeletionTimestamp != nil
	switch {
	case isDeleted && p.hasLabel(drainsLabel):
		return &transition{delay: time.Until(*p.Metadata.DeletionTimestamp), request: p.remove}
	case isDeleted && isRunning && p.hasLabel(analysisLabel):
		// A kubelet ends a deleted pod in a terminal phase. A Job with a podFailurePolicy waits for that.
		return &transition{request: p.terminate}
	case isDeleted:
		return &transition{request: p.remove}
	case p.Status.Phase == "Pending" && p.Status.PodIP == "":
		return &transition{request: p.start}
	case isRunning && isReady(p.Status.Conditions) && p.belongsToJob():
		return &transition{request: p.complete}
	case p.willCrash():
		return &transition{delay: crashInterval, request: p.crash}
	}
	return nil
}

func (p pod) start() request {
	var statuses []object
	for _, c := range p.Spec.Containers {
		statuses = append(statuses, c.status(!c.hasTag(tagNeverReady), running()))
	}
	conditions := []condition{newCondition("Initialized", true, ""), newCondition("PodScheduled", true, "")}
	return p.patch(object{
		"phase":             "Running",
		"conditions":        append(conditions, readiness(!p.hasTag(tagNeverReady), "")...),
		"containerStatuses": statuses,
		"hostIP":            nodeIP,
		"podIP":             p.address(),
		"startTime":         now(),
	})
}

func (p pod) complete() request {
	phase, state := "Succeeded", terminated(0, "Completed")
	if p.hasTag(tagFails) {
		phase, state = "Failed", terminated(1, "Error")
	}
	var statuses []object
	for _, c := range p.Spec.Containers {
		statuses = append(statuses, c.status(false, state))
	}
	return p.patch(object{"phase": phase, "conditions": readiness(false, "PodCompleted"), "containerStatuses": statuses})
}

func (p pod) crash() request {
	first := p.Status.ContainerStatuses[0]
	patch, status := object{}, first.status(true, running())
	if first.hasTag(tagExits) {
		patch["conditions"] = readiness(false, "")
		status = first.status(false, object{"waiting": object{"reason": "CrashLoopBackOff"}})
	}
	status["restartCount"] = first.RestartCount + 1
	status["lastState"] = terminated(2, "Error")
	patch["containerStatuses"] = []object{status}
	return p.patch(patch)
}

func (p pod) terminate() request {
	return p.patch(object{"phase": "Failed"})
}

func (p pod) remove() request {
	return deleteNow(p.path(), p.Metadata)
}

func (p pod) patch(status object) request {
	return patchStatus(p.path(), p.Metadata, status)
}

func (p pod) path() string {
	return "/api/v1/namespaces/" + p.Metadata.Namespace + "/pods/" + p.Metadata.Name
}

// address returns the pod's IP address. It is derived from a hash, so it is very likely unique without an allocator.
func (p pod) address() string {
	if p.Spec.HostNetwork {
		return nodeIP
	}
	hash := sha256.Sum256([]byte(p.Metadata.UID))
	// The Services have 10.0.0.0/24.
	return netip.AddrFrom4([4]byte{10, 1 + hash[0]%250, hash[1], 1 + hash[2]%250}).String()
}

func (p pod) hasLabel(key string) bool {
	_, found := p.Metadata.Labels[key]
	return found
}

func (p pod) hasTag(prefix string) bool {
	return slices.ContainsFunc(p.Spec.Containers, func(c container) bool { return c.hasTag(prefix) })
}

func (p pod) belongsToJob() bool {
	return slices.Contains(p.Metadata.OwnerReferences, struct{ Kind string }{"Job"})
}

func (p pod) willCrash() bool {
	if len(p.Status.ContainerStatuses) == 0 {
		return false
	}
	first := p.Status.ContainerStatuses[0]
	if first.hasTag(tagRestartsOnce) {
		return first.RestartCount == 0
	}
	return first.hasTag(tagRestarts) || first.hasTag(tagExits)
}

func readiness(ready bool, reason string) []condition {
	return []condition{newCondition("ContainersReady", ready, reason), newCondition("Ready", ready, reason)}
}

func running() object {
	return object{"running": object{"startedAt": now()}}
}

func terminated(exitCode int, reason string) object {
	return object{"terminated": object{"exitCode": exitCode, "reason": reason, "startedAt": now(), "finishedAt": now()}}
}
