package main

import (
	"errors"
	"log"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// transition is the next change of a node or pod.
type transition struct {
	delay time.Duration
	// Builds the request when it is due, because a status contains the time.
	request func() request
}

// simulator applies transitions. Each object has at most one pending, which its next watch event replaces.
type simulator struct {
	client *client
	// The names of the existing nodes.
	nodes sync.Map
	// A channel by object UID. Closing it cancels the object's pending transition.
	pending sync.Map
}

type simulatorConfig struct {
	clientConfig
	// Label selector of the pods to simulate.
	PodSelector string
}

func simulate(config simulatorConfig) error {
	client, err := newClient(config.clientConfig)
	if err != nil {
		return err
	}
	s := &simulator{client: client}
	go watch(client, "/api/v1/nodes", "", s.handleNode)
	query := url.Values{"labelSelector": {config.PodSelector}, "fieldSelector": {"spec.nodeName!="}}
	watch(client, "/api/v1/pods", query.Encode(), s.handlePod)
	return nil
}

func (s *simulator) handleNode(n node, isDeleted bool) {
	s.cancel(n.Metadata.UID)
	if isDeleted {
		s.nodes.Delete(n.Metadata.Name)
		return
	}
	s.nodes.Store(n.Metadata.Name, nil)
	s.schedule(n.Metadata.UID, n.Metadata.Name, n.next())
}

func (s *simulator) handlePod(p pod, isDeleted bool) {
	s.cancel(p.Metadata.UID)
	if !isDeleted {
		s.schedule(p.Metadata.UID, p.Spec.NodeName, p.next())
	}
}

func (s *simulator) cancel(uid string) {
	if canceled, found := s.pending.LoadAndDelete(uid); found {
		close(canceled.(chan struct{}))
	}
}

func (s *simulator) schedule(uid, nodeName string, next *transition) {
	if next == nil {
		return
	}
	canceled := make(chan struct{})
	s.pending.Store(uid, canceled)
	go func() {
		for delay := next.delay; ; delay = retryInterval {
			select {
			case <-canceled:
				return
			case <-time.After(delay):
			}
			// A node that does not exist has no kubelet.
			if _, exists := s.nodes.Load(nodeName); exists && s.apply(next.request()) {
				return
			}
		}
	}()
}

// apply sends a request, and returns false if it should be retried.
func (s *simulator) apply(r request) bool {
	err := s.client.write(r)
	status, isResponse := errors.AsType[statusError](err)
	// If the object has changed or is gone, the watch delivers that next.
	if err == nil || status.code == http.StatusConflict || status.code == http.StatusNotFound {
		return true
	}
	log.Printf("%s %s: %v", r.method, r.path, err)
	return isResponse && status.code < http.StatusInternalServerError && status.code != http.StatusTooManyRequests
}
