package serve

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// ContainerRun is the path of the image's entry point, as in Kafka's image. Compose files and
// scripts refer to it.
const ContainerRun = "/etc/kafka/docker/run"

// containerConfig is the path of the configuration file that the entry point writes.
const containerConfig = "/opt/kafka/config/server.properties"

// containerClusterID is the default for CLUSTER_ID, the same as in Kafka's image.
const containerClusterID = "5L6g3nShT-eMCtK--X86sw"

// RunContainer implements the entry point of Kafka's image. It writes the node's configuration from
// the KAFKA_… variables and the mounted files, formats the directories if they are new, and runs
// the node. Arguments of the form NAME=VALUE override environment variables.
func RunContainer(e *tool.Env) int {
	c := container{root: "/", env: make(map[string]string)}
	for _, v := range append(os.Environ(), e.Args...) {
		name, value, ok := strings.Cut(v, "=")
		if !ok {
			e.Errorf("%s: %q is not NAME=VALUE. To run one of the image's tools, use it as the command: /opt/kafka/bin/kafka-topics.sh", e.Name, v)
			return 1
		}
		c.env[name] = value
	}
	if c.env["CLUSTER_ID"] == "" {
		c.env["CLUSTER_ID"] = containerClusterID
	}
	file, err := c.configure()
	if err != nil {
		e.Errorf("%s: %v", e.Name, err)
		return 1
	}
	if err := formatContainer(e, c.env["CLUSTER_ID"], file); err != nil {
		e.Errorf("%s: %v", e.Name, err)
		return 1
	}
	if _, err := os.Stat(c.path("mnt/shared/config/log4j2.yaml")); err == nil {
		e.Log().Line("WARN", "highwater", "log4j2.yaml is not read. Set levels with KAFKA_LOG4J_ROOT_LOGLEVEL and KAFKA_LOG4J_LOGGERS.")
	}
	return startNode(e, file, nil, logOptions{levels: c.levels()})
}

// formatContainer formats the node's directories. Like Kafka's image, it leaves a formatted node
// alone, and fails if the directories belong to another cluster.
func formatContainer(e *tool.Env, clusterID, file string) error {
	var out bytes.Buffer
	format := *e
	format.Name, format.Args = "kafka-storage", []string{"format", "--cluster-id=" + clusterID, "--config", file}
	format.Stdout, format.Stderr = &out, &out
	if RunStorage(&format) == 0 {
		e.Printf("%s", out.String())
		return nil
	}
	text := strings.TrimSpace(out.String())
	switch {
	case strings.Contains(text, "already formatted"):
		e.Println(text)
		return nil
	case strings.Contains(text, "--standalone"):
		return errors.New("set KAFKA_CONTROLLER_QUORUM_VOTERS: like Kafka's image, this one creates clusters with static voters")
	}
	return errors.New(text)
}

// container generates the configuration of a node in a container.
type container struct {
	root string // "/" except in tests
	env  map[string]string
}

func (c *container) path(name string) string { return filepath.Join(c.root, name) }

// configure writes the node's server.properties and returns its path. The variables are written
// after the contents of the mounted file, so they take precedence. If there are neither, the node
// gets the image's default configuration.
func (c *container) configure() (string, error) {
	if err := c.derive(); err != nil {
		return "", err
	}
	text, err := os.ReadFile(c.path("mnt/shared/config/server.properties"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if lines := c.properties(); len(lines) > 0 {
		text = append(text, "\n"+strings.Join(lines, "\n")+"\n"...)
	}
	if len(bytes.TrimSpace(text)) == 0 {
		if text, err = os.ReadFile(c.path("etc/kafka/docker/server.properties")); err != nil {
			return "", err
		}
	}
	file := c.path(containerConfig)
	if err := os.WriteFile(file, text, 0o644); err != nil {
		return "", err
	}
	return file, nil
}

// notProperties contains the variables that configure Kafka's image or its JVM rather than the
// node.
var notProperties = strings.Fields(`KAFKA_VERSION KAFKA_HEAP_OPTS KAFKA_LOG4J_OPTS KAFKA_OPTS KAFKA_JMX_OPTS
	KAFKA_JVM_PERFORMANCE_OPTS KAFKA_GC_LOG_OPTS KAFKA_LOG4J_ROOT_LOGLEVEL KAFKA_LOG4J_LOGGERS
	KAFKA_TOOLS_LOG4J_LOGLEVEL KAFKA_JMX_HOSTNAME`)

// properties returns the lines for server.properties that come from environment variables.
func (c *container) properties() []string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(c.env)) {
		if key, ok := propertyOf(name); ok {
			lines = append(lines, key+"="+c.env[name])
		}
	}
	return lines
}

// propertyOf returns the property that a variable sets, such as log.dirs for KAFKA_LOG_DIRS. Two
// underscores stand for one, and three for a dash.
func propertyOf(variable string) (key string, ok bool) {
	name, ok := strings.CutPrefix(variable, "KAFKA_")
	if !ok || slices.Contains(notProperties, variable) {
		return "", false
	}
	name = strings.ReplaceAll(strings.ToLower(name), "_", ".")
	return strings.ReplaceAll(strings.ReplaceAll(name, "...", "-"), "..", "_"), true
}

// levels returns the log levels that the variables set.
func (c *container) levels() []client.Property {
	var out []client.Property
	if level := c.env["KAFKA_LOG4J_ROOT_LOGLEVEL"]; level != "" {
		out = append(out, client.Property{Key: "root", Value: level})
	}
	for s := range strings.SplitSeq(c.env["KAFKA_LOG4J_LOGGERS"], ",") {
		if name, level, ok := strings.Cut(s, "="); ok {
			out = append(out, client.Property{Key: strings.TrimSpace(name), Value: strings.TrimSpace(level)})
		}
	}
	return out
}

// derive sets the variables that are derived from others.
func (c *container) derive() error {
	advertised := c.env["KAFKA_ADVERTISED_LISTENERS"]
	controller := c.env["KAFKA_PROCESS_ROLES"] == "controller"
	switch {
	case controller && advertised != "":
		return errors.New("KAFKA_ADVERTISED_LISTENERS is not supported on a KRaft controller")
	case controller:
		delete(c.env, "KAFKA_ADVERTISED_LISTENERS")
	case c.env["KAFKA_LISTENERS"] == "" && advertised != "":
		c.env["KAFKA_LISTENERS"] = everyAddress(advertised)
	}
	if strings.Contains(advertised, "SSL://") {
		return c.deriveSSL()
	}
	return nil
}

// everyAddress replaces the host of each listener with 0.0.0.0.
func everyAddress(listeners string) string {
	list := strings.Split(listeners, ",")
	for i, l := range list {
		name, addr, ok := strings.Cut(l, "://")
		port := strings.LastIndexByte(addr, ':')
		if ok && port >= 0 {
			list[i] = name + "://0.0.0.0" + addr[port:]
		}
	}
	return strings.Join(list, ",")
}

// deriveSSL sets the key stores and their passwords from the files in /etc/kafka/secrets that the
// variables refer to.
func (c *container) deriveSSL() error {
	secret := func(variable string) (string, error) {
		name := c.env[variable]
		if name == "" {
			return "", fmt.Errorf("%s environment variable not set", variable)
		}
		file := c.path("etc/kafka/secrets/" + name)
		_, err := os.Stat(file)
		return file, err
	}
	store := func(filename, location string) error {
		file, err := secret(filename)
		c.env[location] = file
		return err
	}
	password := func(credentials, variable string) error {
		file, err := secret(credentials)
		if err != nil {
			return err
		}
		b, err := os.ReadFile(file)
		c.env[variable] = strings.TrimRight(string(b), "\n")
		return err
	}
	err := errors.Join(
		store("KAFKA_SSL_KEYSTORE_FILENAME", "KAFKA_SSL_KEYSTORE_LOCATION"),
		password("KAFKA_SSL_KEY_CREDENTIALS", "KAFKA_SSL_KEY_PASSWORD"),
		password("KAFKA_SSL_KEYSTORE_CREDENTIALS", "KAFKA_SSL_KEYSTORE_PASSWORD"))
	if auth := c.env["KAFKA_SSL_CLIENT_AUTH"]; strings.Contains(auth, "required") || strings.Contains(auth, "requested") {
		err = errors.Join(err,
			store("KAFKA_SSL_TRUSTSTORE_FILENAME", "KAFKA_SSL_TRUSTSTORE_LOCATION"),
			password("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "KAFKA_SSL_TRUSTSTORE_PASSWORD"))
	}
	return err
}
