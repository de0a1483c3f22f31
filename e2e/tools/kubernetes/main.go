// Command kubernetes is a multi-call binary with etcd, the Kubernetes control plane, kubectl and helm. They share
// most of their packages, so one binary builds in a third of the time of six. The name it is invoked as selects the
// command. A build tag such as without_kubectl omits a command that is available elsewhere.
//
// Kubernetes stays at 1.36, because the generic informers of 1.37 raised the build from 780 to 969 CPU seconds.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	_ "time/tzdata"
)

// commands maps each command name to its upstream main function.
var commands = map[string]func(){}

func main() {
	name := filepath.Base(os.Args[0])
	run, known := commands[name]
	if !known {
		fmt.Fprintf(os.Stderr, "unknown command name %q\n", name)
		os.Exit(2)
	}
	run()
}
