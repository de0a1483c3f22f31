// Command argo-cd is a multi-call binary with the Argo CD components that the tests need: the application and
// ApplicationSet controllers, the repo server, and an in-memory Redis. The name it is invoked as selects the component.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/alicebob/miniredis/v2"
	controller "github.com/argoproj/argo-cd/v3/cmd/argocd-application-controller/commands"
	sets "github.com/argoproj/argo-cd/v3/cmd/argocd-applicationset-controller/commands"
	repositories "github.com/argoproj/argo-cd/v3/cmd/argocd-repo-server/commands"
	"github.com/spf13/cobra"
)

func main() {
	commands := map[string]func() error{
		"argocd-application-controller":    run(controller.NewCommand),
		"argocd-applicationset-controller": run(sets.NewCommand),
		"argocd-repo-server":               run(repositories.NewCommand),
		"miniredis":                        redis,
	}
	name := filepath.Base(os.Args[0])
	command, known := commands[name]
	if !known {
		fmt.Fprintf(os.Stderr, "unknown command name %q\n", name)
		os.Exit(2)
	}
	if err := command(); err != nil {
		os.Exit(1)
	}
}

func run(command func() *cobra.Command) func() error {
	return func() error { return command().Execute() }
}

// redis listens on the address in the first argument until SIGTERM or SIGINT.
func redis() error {
	server := miniredis.NewMiniRedis()
	if err := server.StartAddr(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return err
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	<-stop
	server.Close()
	return nil
}
