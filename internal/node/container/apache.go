package container

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// apacheFile is where apache/kafka looks for a mounted configuration.
const apacheFile = "/mnt/shared/config/server.properties"

// apache returns the configuration according to the rules of apache/kafka and Confluent's images.
// The variables come after the contents of the mounted file, so they take precedence.
func (c *Container) apache() ([]byte, error) {
	if err := c.derive(); err != nil {
		return nil, err
	}
	text, err := c.readOptional(apacheFile)
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(c.Env)) {
		if key, ok := propertyOf(name); ok {
			lines = append(lines, key+"="+c.Env[name])
		}
	}
	if len(lines) > 0 {
		text = append(text, "\n"+strings.Join(lines, "\n")+"\n"...)
	}
	return text, nil
}

// notProperties contains the variables that configure the image or Kafka's JVM rather than the
// node.
var notProperties = strings.Fields(`KAFKA_VERSION KAFKA_HEAP_OPTS KAFKA_LOG4J_OPTS KAFKA_OPTS KAFKA_JMX_OPTS
	KAFKA_JVM_PERFORMANCE_OPTS KAFKA_GC_LOG_OPTS KAFKA_LOG4J_ROOT_LOGLEVEL KAFKA_LOG4J_LOGGERS
	KAFKA_TOOLS_LOG4J_LOGLEVEL KAFKA_JMX_HOSTNAME KAFKA_INITIAL_CONTROLLERS`)

// propertyOf returns the property that a variable sets, such as log.dirs for KAFKA_LOG_DIRS. Two
// underscores stand for one, and three for a dash. KAFKA_REST_… belongs to Confluent's REST proxy.
func propertyOf(variable string) (key string, ok bool) {
	name, ok := strings.CutPrefix(variable, "KAFKA_")
	if !ok || slices.Contains(notProperties, variable) || strings.HasPrefix(name, "REST_") {
		return "", false
	}
	name = strings.ReplaceAll(strings.ToLower(name), "_", ".")
	return strings.ReplaceAll(strings.ReplaceAll(name, "...", "-"), "..", "_"), true
}

// derive sets the variables that are derived from others.
func (c *Container) derive() error {
	advertised := c.Env["KAFKA_ADVERTISED_LISTENERS"]
	controller := c.Env["KAFKA_PROCESS_ROLES"] == "controller"
	// The voters of a dynamic quorum find each other by their advertised listeners.
	dynamic := c.Env["KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS"] != ""
	switch {
	case controller && advertised == "":
		delete(c.Env, "KAFKA_ADVERTISED_LISTENERS")
	case controller && !dynamic:
		return errors.New("KAFKA_ADVERTISED_LISTENERS is not supported on a KRaft controller")
	case c.Env["KAFKA_LISTENERS"] != "" || advertised == "":
	case c.Full && c.Env["KAFKA_PROCESS_ROLES"] == "" && !c.exists(apacheFile):
		// singleNode chooses the listeners.
	default:
		c.Env["KAFKA_LISTENERS"] = everyAddress(advertised)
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
func (c *Container) deriveSSL() error {
	secret := func(variable string) (string, error) {
		name := c.Env[variable]
		if name == "" {
			return "", fmt.Errorf("%s environment variable not set", variable)
		}
		file := c.path("etc/kafka/secrets/" + name)
		_, err := os.Stat(file)
		return file, err
	}
	store := func(filename, location string) error {
		file, err := secret(filename)
		c.Env[location] = file
		return err
	}
	password := func(credentials, variable string) error {
		file, err := secret(credentials)
		if err != nil {
			return err
		}
		b, err := os.ReadFile(file)
		c.Env[variable] = strings.TrimRight(string(b), "\n")
		return err
	}
	err := errors.Join(
		store("KAFKA_SSL_KEYSTORE_FILENAME", "KAFKA_SSL_KEYSTORE_LOCATION"),
		password("KAFKA_SSL_KEY_CREDENTIALS", "KAFKA_SSL_KEY_PASSWORD"),
		password("KAFKA_SSL_KEYSTORE_CREDENTIALS", "KAFKA_SSL_KEYSTORE_PASSWORD"))
	if auth := c.Env["KAFKA_SSL_CLIENT_AUTH"]; strings.Contains(auth, "required") || strings.Contains(auth, "requested") {
		err = errors.Join(err,
			store("KAFKA_SSL_TRUSTSTORE_FILENAME", "KAFKA_SSL_TRUSTSTORE_LOCATION"),
			password("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "KAFKA_SSL_TRUSTSTORE_PASSWORD"))
	}
	return err
}
