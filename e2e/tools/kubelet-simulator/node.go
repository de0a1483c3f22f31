package main

import "runtime"

const nodeIP = "127.0.0.1"

type node struct {
	Metadata metadata
	Status   struct{ Conditions []condition }
}

// next returns the transition that makes the node ready, or nil if it is.
func (n node) next() *transition {
	if isReady(n.Status.Conditions) {
		return nil
	}
	return &transition{request: n.becomeReady}
}

func (n node) becomeReady() request {
	capacity := object{"cpu": "64", "memory": "256Gi", "pods": "1000"}
	return patchStatus("/api/v1/nodes/"+n.Metadata.Name, n.Metadata, object{
		"conditions": []condition{
			newCondition("Ready", true, "KubeletReady"),
			newCondition("MemoryPressure", false, "KubeletHasSufficientMemory"),
			newCondition("DiskPressure", false, "KubeletHasNoDiskPressure"),
			newCondition("PIDPressure", false, "KubeletHasSufficientPID"),
		},
		"addresses":   []object{{"type": "InternalIP", "address": nodeIP}, {"type": "Hostname", "address": n.Metadata.Name}},
		"allocatable": capacity,
		"capacity":    capacity,
		"nodeInfo":    object{"architecture": runtime.GOARCH, "operatingSystem": "linux", "kubeletVersion": "simulated"},
	})
}
