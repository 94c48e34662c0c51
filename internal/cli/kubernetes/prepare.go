package kubernetes

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
)

// prepare is the init container of a node's pod. It writes server.properties, and client.properties
// for the tools that an operator runs in the pod.
func (c *command) prepare() error {
	id, ok := c.idOf(c.getenv("POD_NAME"))
	if !ok {
		return fmt.Errorf("POD_NAME is %q, which is not a node of %s", c.getenv("POD_NAME"), c.Cluster)
	}
	s, err := c.readSecrets()
	if err != nil {
		return err
	}
	if c.TLSMounted {
		s.stores = c.mountedStores()
	}
	var at place
	if err := c.retry(0, func() (err error) { at, err = c.locate(id); return err }); err != nil {
		return err
	}
	node := c.nodeProperties(id, at, s)
	if _, err := validate(node); err != nil {
		return err
	}
	node["log.dirs"] = c.path(logDir)
	if err := cmp.Or(c.write("server.properties", node), c.write("client.properties", c.clientProperties(s, 0))); err != nil {
		return err
	}
	return c.prepareVolume(id)
}

func validate(properties map[string]string) (*config.Broker, error) {
	node, err := config.NewBroker(config.NewProperties(properties))
	if err != nil {
		return nil, fmt.Errorf("a node would not start; correct the chart's value config: %w", err)
	}
	return node, nil
}

func (c *command) write(name string, properties map[string]string) error {
	var text strings.Builder
	for _, p := range propertyList(properties) {
		text.WriteString(config.FormatProperty(p.Key, p.Value) + "\n")
	}
	return os.WriteFile(c.path(configDir, name), []byte(text.String()), 0o600)
}

// locate finds a node's rack, and the address at which clients outside of Kubernetes reach it.
func (c *command) locate(id kafka.BrokerID) (at place, err error) {
	if c.RackLabel != "" {
		var node struct{ Metadata objectMeta }
		if err := c.get("/api/v1/nodes/"+c.getenv("NODE_NAME"), &node); err != nil {
			return at, err
		}
		at.rack = node.Metadata.Labels[c.RackLabel]
		if at.rack == "" {
			return at, fmt.Errorf("the Kubernetes node %s has no label %s; add it, or change racks.label", c.getenv("NODE_NAME"), c.RackLabel)
		}
	}
	if c.ExternalType == "" || id >= firstController {
		return at, nil
	}
	var s service
	name := c.podOf(id) + "-external"
	if err := c.get("/api/v1/{}/services/"+name, &s); err != nil {
		return at, err
	}
	host, port := c.getenv("HOST_IP"), 0
	for _, p := range s.Spec.Ports {
		port = p.NodePort
	}
	if c.ExternalType == "LoadBalancer" {
		host, port = "", externalPort
		for _, i := range s.Status.LoadBalancer.Ingress {
			host = cmp.Or(host, i.Hostname, i.IP)
		}
	}
	host = cmp.Or(c.externalHost(id), host)
	if host == "" || port == 0 {
		return at, fmt.Errorf("the service %s has no address yet", name)
	}
	at.external = net.JoinHostPort(host, strconv.Itoa(port))
	return at, nil
}

func (r *release) externalHost(id kafka.BrokerID) string {
	return strings.ReplaceAll(r.ExternalHost, "{id}", fmt.Sprint(id))
}
