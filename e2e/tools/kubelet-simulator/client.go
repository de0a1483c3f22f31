package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"time"
)

const (
	// Two watches and four concurrent writes. Further writes wait for a connection.
	maxConnections = 6
	// Timeout for the headers of a response. The server is local, but a test may have stopped it.
	responseTimeout = 30 * time.Second
	retryInterval   = 500 * time.Millisecond
)

// clientConfig has the URL of an API server, and the paths of PEM files.
type clientConfig struct {
	Server, CA, Certificate, Key string
}

// client is a minimal client of the Kubernetes API.
type client struct {
	server string
	http   http.Client
}

// object is a JSON object in a request.
type object = map[string]any

type metadata struct {
	Namespace, Name, UID, ResourceVersion string
	Labels                                map[string]string
	OwnerReferences                       []struct{ Kind string }
	DeletionTimestamp                     *time.Time
}

// request is a write to the API server.
type request struct {
	method, path, contentType string
	body                      object
}

// statusError is a response with an error code.
type statusError struct {
	code    int
	message string
}

func (e statusError) Error() string {
	return fmt.Sprintf("status %d: %s", e.code, e.message)
}

func newClient(config clientConfig) (*client, error) {
	certificate, err := tls.LoadX509KeyPair(config.Certificate, config.Key)
	if err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(config.CA)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{
		TLSClientConfig:       &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}},
		TLSHandshakeTimeout:   responseTimeout,
		ResponseHeaderTimeout: responseTimeout,
		MaxConnsPerHost:       maxConnections,
		MaxIdleConnsPerHost:   maxConnections,
	}
	return &client{server: config.Server, http: http.Client{Transport: transport}}, nil
}

// patchStatus returns a request that conflicts if the object at path has changed since meta was read.
func patchStatus(path string, meta metadata, status object) request {
	body := object{"metadata": object{"resourceVersion": meta.ResourceVersion}, "status": status}
	return request{http.MethodPatch, path + "/status", "application/strategic-merge-patch+json", body}
}

// deleteNow returns a request that deletes an object without a grace period, but not a successor of the same name.
func deleteNow(path string, meta metadata) request {
	body := object{"gracePeriodSeconds": 0, "preconditions": object{"uid": meta.UID}}
	return request{http.MethodDelete, path, "application/json", body}
}

func (c *client) write(r request) error {
	body, err := json.Marshal(r.body)
	if err != nil {
		return err
	}
	response, err := c.send(r.method, r.path, r.contentType, body)
	if err != nil {
		return err
	}
	defer response.Close()
	// An unread body would close the connection.
	_, err = io.Copy(io.Discard, response)
	return err
}

func (c *client) send(method, path, contentType string, body []byte) (io.ReadCloser, error) {
	r, err := http.NewRequest(method, c.server+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("User-Agent", "kubelet-simulator")
	r.Header.Set("Content-Type", contentType)
	response, err := c.http.Do(r)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		defer response.Body.Close()
		message, _ := io.ReadAll(response.Body)
		return nil, statusError{response.StatusCode, string(message)}
	}
	return response.Body, nil
}

// watch calls handle for each existing object and each change, forever. After an interruption, it starts over.
func watch[T any](c *client, path, query string, handle func(item T, isDeleted bool)) {
	for {
		log.Printf("watch of %s ended: %v", path, watchOnce(c, path+"?watch=true&resourceVersion=0&"+query, handle))
		time.Sleep(retryInterval)
	}
}

func watchOnce[T any](c *client, url string, handle func(item T, isDeleted bool)) error {
	response, err := c.send(http.MethodGet, url, "application/json", nil)
	if err != nil {
		return err
	}
	defer response.Close()
	for events := json.NewDecoder(response); ; {
		var event struct {
			Type   string
			Object json.RawMessage
		}
		if err := events.Decode(&event); err != nil {
			return err
		}
		if event.Type == "ERROR" {
			return fmt.Errorf("%s", event.Object)
		}
		var item T
		if err := json.Unmarshal(event.Object, &item); err != nil {
			return err
		}
		handle(item, event.Type == "DELETED")
	}
}
