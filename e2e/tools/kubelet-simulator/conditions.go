package main

import (
	"slices"
	"time"
)

// condition is a condition of a node or pod.
type condition struct {
	Type               string `json:"type"`
	Status             string `json:"status"`
	Reason             string `json:"reason,omitempty"`
	LastTransitionTime string `json:"lastTransitionTime"`
}

func newCondition(conditionType string, isTrue bool, reason string) condition {
	status := "False"
	if isTrue {
		status = "True"
	}
	return condition{conditionType, status, reason, now()}
}

func isReady(conditions []condition) bool {
	return slices.ContainsFunc(conditions, func(c condition) bool { return c.Type == "Ready" && c.Status == "True" })
}

func now() string {
	return time.Now().UTC().Format(time.RFC3339)
}
