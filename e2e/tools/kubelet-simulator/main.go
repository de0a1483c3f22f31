// Command kubelet-simulator stands in for the kubelets of a local cluster. It has two subcommands:
//
//	simulate  Reports the status of nodes and pods, without running containers.
//	stream    Serves port-forward and exec for the pods that e2e/src/node runs.
//
// Every first `make demo` compiles it, so it does not import client-go or k8s.io/api. They take minutes to compile.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: kubelet-simulator simulate|stream CONFIG_JSON")
	}
	switch command, config := os.Args[1], os.Args[2]; command {
	case "simulate":
		log.Fatal(runWithConfig(simulate, config))
	case "stream":
		log.Fatal(runWithConfig(serveStreams, config))
	default:
		log.Fatalf("unknown subcommand %q", command)
	}
}

func runWithConfig[Config any](run func(Config) error, text string) error {
	var config Config
	if err := json.Unmarshal([]byte(text), &config); err != nil {
		return fmt.Errorf("invalid configuration: %w", err)
	}
	return run(config)
}
