package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strconv"
	"time"

	"k8s.io/cri-streaming/pkg/streaming/portforward"
	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

// The kubelet's defaults.
const (
	idleTimeout           = 4 * time.Hour
	streamCreationTimeout = 30 * time.Second
)

// streamingServer serves the kubelet's port-forward and exec endpoints.
type streamingServer struct {
	// The address to listen on, and the paths of the PEM files of the serving certificate.
	Listen, Certificate, Key string
	// The only executable in the pods' image.
	Executable string
	// The pods by name, in any namespace.
	Pods map[string]struct {
		IP string
		// A shell script that runs the executable in the pod's container.
		ExecScript string
	}
}

func serveStreams(s streamingServer) error {
	http.HandleFunc("/portForward/{namespace}/{pod}", s.servePortForward)
	http.HandleFunc("/exec/{namespace}/{pod}/{container}", s.serveExec)
	return http.ListenAndServeTLS(s.Listen, s.Certificate, s.Key, nil)
}

func (s streamingServer) servePortForward(w http.ResponseWriter, r *http.Request) {
	options, err := portforward.NewV4Options(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	portforward.ServePortForward(w, r, s, r.PathValue("pod"), "", options,
		idleTimeout, streamCreationTimeout, portforward.SupportedProtocols)
}

func (s streamingServer) serveExec(w http.ResponseWriter, r *http.Request) {
	options, err := remotecommand.NewOptions(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	remotecommand.ServeExec(w, r, s, r.PathValue("pod"), "", r.PathValue("container"), r.URL.Query()["command"], options,
		idleTimeout, streamCreationTimeout, remotecommand.SupportedStreamingProtocols)
}

// PortForward implements portforward.PortForwarder.
func (s streamingServer) PortForward(_ context.Context, name, _ string, port int32, stream io.ReadWriteCloser) error {
	defer stream.Close()
	pod, found := s.Pods[name]
	if !found {
		return fmt.Errorf("pod %s does not support port-forwarding", name)
	}
	connection, err := net.Dial("tcp", net.JoinHostPort(pod.IP, strconv.Itoa(int(port))))
	if err != nil {
		return err
	}
	defer connection.Close()
	go func() {
		io.Copy(connection, stream)
		connection.(*net.TCPConn).CloseWrite()
	}()
	// Either side may reset its connection. An error would make kubectl end the other connections too.
	io.Copy(stream, connection)
	return nil
}

// ExecInContainer implements remotecommand.Executor. It allocates no terminal.
func (s streamingServer) ExecInContainer(ctx context.Context, name, _, _ string, command []string,
	stdin io.Reader, stdout, stderr io.WriteCloser, _ bool, _ <-chan remotecommand.TerminalSize, _ time.Duration,
) error {
	pod, found := s.Pods[name]
	if !found || len(command) == 0 || command[0] != s.Executable {
		return fmt.Errorf("only %s can be run, and only in its own pods", s.Executable)
	}
	process := exec.CommandContext(ctx, "sh", append([]string{pod.ExecScript}, command[1:]...)...)
	process.Stdout, process.Stderr = stdout, stderr
	if stdin != nil {
		// With process.Stdin, Run would wait for the end of the input even after the process has exited.
		pipe, err := process.StdinPipe()
		if err != nil {
			return err
		}
		go func() {
			io.Copy(pipe, stdin)
			pipe.Close()
		}()
	}
	err := process.Run()
	if exit, hasExited := errors.AsType[*exec.ExitError](err); hasExited {
		return utilexec.CodeExitError{Err: err, Code: exit.ExitCode()}
	}
	return err
}
