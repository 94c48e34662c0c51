package kubernetes

// A new cluster needs one node that is formatted as the only voter. The obvious way is to let pod 0
// do that whenever its volume is empty. But if it has only lost its volume, it then begins a second
// cluster beside the real one, and clients write to it.
//
// So the cluster's id is recorded outside of the volumes, in the state:
//
//  1. A pod with a formatted volume records its id, unless the state has one. So the state may be
//     lost, as it is when the chart is uninstalled and its volumes remain.
//  2. While the state has no id, a pod with an empty volume records that it is empty. The first
//     voter begins a cluster once all pods have done so. A pod that has data never does.
//  3. When the state has an id, an empty volume is formatted without voters, so it can only join.
//     The pod first waits for another controller to run. If all volumes are lost, they therefore
//     stay empty until somebody decides to restore them or to begin again.

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
)

// statePatience is how long a node that has its data waits for the Kubernetes API. It is a guess.
const statePatience = 15 * time.Second

func (c *command) prepareVolume(id kafka.BrokerID) error {
	clusterID, err := c.volumeID()
	if err != nil {
		return err
	}
	if clusterID != "" {
		err := c.retry(statePatience, func() error { return c.recordID(clusterID) })
		if _, final := errors.AsType[refusal](err); final || err == nil {
			return err
		}
		c.say("Starting without a look at the ConfigMap %s.", c.stateName())
		return nil
	}
	if err := c.checkEmpty(); err != nil {
		return err
	}
	if err := c.retry(0, func() (err error) { clusterID, err = c.formatEmpty(id); return err }); err != nil {
		return err
	}
	return c.retry(0, func() error { return c.recordID(clusterID) })
}

// restoreMeta is the advice for a volume whose meta.properties is missing or damaged.
const restoreMeta = "restore that file, or replace the volume if other nodes have all of its partitions in sync"

// checkEmpty returns an error if the volume has records, or if that is unknown.
func (c *command) checkEmpty() error {
	return filepath.WalkDir(c.path(logDir)+"/", func(name string, _ fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return fmt.Errorf("look for records on the volume: %w", err)
		case filepath.Ext(name) == ".log" && filepath.Dir(name) != c.path(logDir):
			return fmt.Errorf("%s has records but no meta.properties; %s", logDir, restoreMeta)
		}
		return nil
	})
}

// volumeID returns the id of the cluster that the volume belongs to, or "" if it isn't formatted.
func (c *command) volumeID() (string, error) {
	text, err := os.ReadFile(c.path(logDir, "meta.properties"))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	if p, err := config.ParseProperties(text); err == nil {
		if id, _ := p.Get("cluster.id"); id != "" {
			return id, nil
		}
	}
	return "", fmt.Errorf("%s/meta.properties has no cluster.id; %s", logDir, restoreMeta)
}

// recordID is rule 1.
func (c *command) recordID(clusterID string) error {
	s, err := c.readState()
	if recorded := s.Data[clusterIDKey]; err != nil || recorded == clusterID {
		return err
	} else if recorded != "" {
		return refuse("this volume belongs to the cluster %s, but the ConfigMap %s names the cluster %s; "+
			"give the pod its own volume, or remove the key %s if the ConfigMap is wrong", clusterID, c.stateName(), recorded, clusterIDKey)
	}
	change := map[string]any{clusterIDKey: clusterID}
	for key := range s.Data {
		if strings.HasPrefix(key, emptyPrefix) {
			change[key] = nil
		}
	}
	return c.changeState(s, change)
}

// formatEmpty is rules 2 and 3. It returns the cluster's id.
func (c *command) formatEmpty(id kafka.BrokerID) (string, error) {
	s, err := c.readState()
	if err != nil {
		return "", err
	}
	if clusterID := s.Data[clusterIDKey]; clusterID != "" {
		if !slices.ContainsFunc(c.voters(), func(v kafka.BrokerID) bool { return v != id && c.listens(c.address(v, controllerPort)) }) {
			return "", fmt.Errorf("this volume is empty, and no other controller of the cluster %s runs. "+
				"If all volumes are lost and you want an empty cluster, remove the key %s from the ConfigMap %s", clusterID, clusterIDKey, c.stateName())
		}
		c.say("This volume is empty. Joining the cluster %s as node %d.", clusterID, id)
		return clusterID, c.format(clusterID, "--no-initial-controllers")
	}
	if key := emptyPrefix + c.podOf(id); s.Data[key] == "" {
		if err := c.changeState(s, map[string]any{key: "true"}); err != nil {
			return "", err
		}
		return "", errProgress
	}
	brokers, err := c.statefulSet(c.Cluster)
	if err != nil {
		return "", err
	}
	for _, other := range c.nodes(brokers.Spec.Replicas) {
		if s.Data[emptyPrefix+c.podOf(other)] == "" {
			return "", fmt.Errorf("pod %s has not said yet whether it has data. If it is running, run helm upgrade", c.podOf(other))
		}
	}
	if first := c.voters()[0]; id != first {
		return "", fmt.Errorf("pod %s has not begun the cluster yet", c.podOf(first))
	}
	clusterID := client.RandomUUID().String()
	c.say("All volumes are empty. Beginning the cluster %s.", clusterID)
	return clusterID, c.format(clusterID, "--standalone")
}

func (c *command) format(clusterID, quorum string) error {
	var out strings.Builder
	e := *c.Env
	e.Name, e.Args = "kafka-storage", []string{"format", "--cluster-id=" + clusterID, "--config", c.path(configDir, "server.properties"), quorum}
	e.Stdout, e.Stderr = &out, &out
	if c.Storage(&e) != 0 {
		return refuse("format %s: %s", logDir, strings.TrimSpace(out.String()))
	}
	return nil
}

func listens(address string) bool {
	conn, err := net.DialTimeout("tcp", address, 2*time.Second)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
