package kubernetes

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// accountDir has the token of the pod's service account, and the authority of the API server.
const accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// api is a client of the Kubernetes API. The few calls that we need don't justify a dependency.
type api struct {
	http                  *http.Client
	url, token, namespace string // token is a path, because the kubelet renews the file
}

func newAPI(getenv func(string) string, dir, namespace string) (*api, error) {
	authority, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("read the pod's service account: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	return &api{
		http:  &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		url:   "https://" + net.JoinHostPort(getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")),
		token: filepath.Join(dir, "token"), namespace: namespace,
	}, nil
}

var errNotFound = errors.New("not found")

// call sends in and decodes the answer into out. Both may be nil. {} in path is the namespace.
func (a *api) call(ctx context.Context, method, path string, in, out any) error {
	path = strings.Replace(path, "{}", "namespaces/"+a.namespace, 1)
	if err := a.exchange(ctx, method, path, in, out); err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	return nil
}

func (a *api) exchange(ctx context.Context, method, path string, in, out any) error {
	token, err := os.ReadFile(a.token)
	if err != nil {
		return err
	}
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+string(bytes.TrimSpace(token)))
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return errors.Unwrap(err) // without the URL
	}
	defer resp.Body.Close()
	switch body, err = io.ReadAll(resp.Body); {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusNotFound:
		return errNotFound
	case resp.StatusCode >= 300:
		var status struct{ Message string }
		_ = json.Unmarshal(body, &status) // a proxy may answer with something else
		return fmt.Errorf("%s %s", resp.Status, status.Message)
	case out == nil:
		return nil
	}
	return json.Unmarshal(body, out)
}

func (c *command) get(path string, out any) error {
	return c.api.call(c.Context, http.MethodGet, path, nil, out)
}

// The following types have the fields that we read. JSON's names differ only in case.

type objectMeta struct {
	Name, UID, ResourceVersion, DeletionTimestamp string
	Generation                                    int64
	Labels                                        map[string]string
}

type statefulSet struct {
	Metadata objectMeta
	Spec     struct {
		Replicas int
		Template struct {
			Spec struct {
				InitContainers []struct {
					Env []struct{ Name, Value string }
				}
			}
		}
	}
	Status struct {
		ObservedGeneration int64
		UpdateRevision     string
	}
}

type pod struct {
	Metadata objectMeta
	Status   struct {
		Phase             string
		ContainerStatuses []containerStatus
	}
}

type containerStatus struct {
	Name  string
	Ready bool
	State struct{ Running *struct{} }
}

type service struct {
	Spec struct {
		Ports []struct{ Port, NodePort int }
	}
	Status struct {
		LoadBalancer struct {
			Ingress []struct{ Hostname, IP string }
		}
	}
}

func (c *command) statefulSet(name string) (s statefulSet, err error) {
	err = c.get("/apis/apps/v1/{}/statefulsets/"+name, &s)
	return s, err
}

// pods returns the release's pods, including those of its jobs.
func (c *command) pods() ([]pod, error) {
	var list struct{ Items []pod }
	err := c.get("/api/v1/{}/pods?labelSelector=highwater/cluster%3D"+c.Cluster, &list)
	return list.Items, err
}

// deletePod fails if the pod has changed since it was read, because the decision may be outdated.
func (c *command) deletePod(p objectMeta) error {
	options := map[string]any{"preconditions": map[string]string{"uid": p.UID, "resourceVersion": p.ResourceVersion}}
	return c.api.call(c.Context, http.MethodDelete, "/api/v1/{}/pods/"+p.Name, options, nil)
}

// state is the ConfigMap in which the commands remember things. The chart creates it empty, so
// upgrades leave its data alone.
type state struct {
	Metadata objectMeta
	Data     map[string]string
}

// The keys of the state.
const (
	clusterIDKey = "cluster-id"
	emptyPrefix  = "empty."              // and the name of a pod whose volume is empty
	nodesKey     = "nodes"               // the number of brokers for which growth is complete
	finishKey    = "finish"              // see finisher.began
	minISRKey    = "min.insync.replicas" // the default that finish has set last
)

func (c *command) stateName() string { return c.Cluster + "-state" }

func (c *command) readState() (s state, err error) {
	err = c.get("/api/v1/{}/configmaps/"+c.stateName(), &s)
	return s, err
}

// changeState sets keys, or removes those that are nil. It fails if s is outdated.
func (c *command) changeState(s state, data map[string]any) error {
	patch := map[string]any{"metadata": map[string]string{"resourceVersion": s.Metadata.ResourceVersion}, "data": data}
	return c.api.call(c.Context, http.MethodPatch, "/api/v1/{}/configmaps/"+c.stateName(), patch, nil)
}
