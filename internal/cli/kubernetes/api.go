package kubernetes

import "net/http"

func (c *command) get(path string, out any) error {
	return c.api.Call(c.Context, http.MethodGet, path, nil, out)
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
	return c.api.Call(c.Context, http.MethodDelete, "/api/v1/{}/pods/"+p.Name, options, nil)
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
	return c.api.Call(c.Context, http.MethodPatch, "/api/v1/{}/configmaps/"+c.stateName(), patch, nil)
}
