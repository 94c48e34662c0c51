package strimzipod

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// ConfigDir is where the operator mounts a node's ConfigMap.
const ConfigDir = "/opt/kafka/custom-config"

// Pod is what the operator gives to a node.
type Pod struct {
	Dir           string // ConfigDir except in tests
	Name, Cluster string
	// Data is config.Providers.Kubernetes.
	Data func(kind, namespace, name string) (map[string]string, error)
}

// FormatOptions returns the options of kafka-storage format.
func (p Pod) FormatOptions() ([]string, error) {
	id, err1 := os.ReadFile(filepath.Join(p.Dir, "cluster.id"))
	version, err2 := os.ReadFile(filepath.Join(p.Dir, "metadata.version"))
	return []string{"--ignore-formatted", "--cluster-id=" + strings.TrimSpace(string(id)),
		"--release-version=" + strings.TrimSpace(string(version))}, errors.Join(err1, err2)
}

func (p Pod) properties(name string) (map[string]string, error) {
	text, err := os.ReadFile(filepath.Join(p.Dir, name))
	if err != nil {
		return nil, err
	}
	parsed, err := config.ParseProperties(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return parsed.Map(), nil
}

// LogLevels returns the levels of spec.kafka.logging by logger.
func (p Pod) LogLevels() (map[string]string, error) {
	keys, err := p.properties("log4j2.properties")
	levels := make(map[string]string)
	for key, level := range keys {
		switch logger, ok := strings.CutSuffix(key, ".level"); {
		case ok && logger == "rootLogger":
			levels["root"] = strings.TrimSpace(level)
		case ok && strings.HasPrefix(logger, "logger.") && keys[logger+".name"] != "":
			levels[strings.TrimSpace(keys[logger+".name"])] = strings.TrimSpace(level)
		}
	}
	return levels, err
}

// The keys of agent.config.
const (
	keySecret   = "sslKeyStoreSecretName"
	trustSecret = "sslTrustStoreSecretName"
	namespace   = "namespace"
)

// AgentTLS returns the TLS settings of the operator's port, or nil if the cluster has turned TLS
// off. After an error, that port must stay closed.
func (p Pod) AgentTLS() (*tls.Config, error) {
	keys, err := p.properties("agent.config")
	if errors.Is(err, fs.ErrNotExist) { // up to Strimzi 1.2
		keys, err = map[string]string{keySecret: p.Name, trustSecret: p.Cluster + "-cluster-ca-cert"}, nil
	}
	if err != nil {
		return nil, err
	}
	for key := range keys {
		if !slices.Contains([]string{keySecret, trustSecret, namespace}, key) { // it may ask for a login
			return nil, fmt.Errorf("agent.config has the unknown key %s", key)
		}
	}
	own, trusted := keys[keySecret], keys[trustSecret]
	switch {
	case own == "" && trusted == "":
		return nil, nil
	case own == "":
		return nil, fmt.Errorf("agent.config has %s without %s", trustSecret, keySecret)
	}
	data, err := p.Data("Secret", keys[namespace], own)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair([]byte(data[own+".crt"]), []byte(data[own+".key"]))
	if err != nil {
		return nil, fmt.Errorf("the Secret %s: %w", own, err)
	}
	c := &tls.Config{Certificates: []tls.Certificate{pair}}
	if trusted == "" {
		return c, nil
	}
	if data, err = p.Data("Secret", keys[namespace], trusted); err != nil {
		return nil, err
	}
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	for _, chain := range config.MatchingValues(data, "*.crt") {
		// The issuers after the first certificate may sign for others than this cluster.
		const end = "-----END CERTIFICATE-----"
		first, _, _ := strings.Cut(chain, end)
		c.ClientCAs.AppendCertsFromPEM([]byte(first + end))
	}
	if c.ClientCAs.Equal(x509.NewCertPool()) {
		return nil, fmt.Errorf("the Secret %s has no certificate", trusted)
	}
	return c, nil
}
