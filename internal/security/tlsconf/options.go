package tlsconf

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// JavaOption returns the value of -Dname=value in the variables that Kafka's scripts pass to Java.
func JavaOption(name string) string { return config.JavaOption(os.Getenv, name) }

// LoadJava returns the settings of a tool that has no properties, but only the javax.net.ssl
// options. Its messages name those options.
func LoadJava() (*Settings, error) {
	options := map[string]string{
		"ssl.keystore.location": "javax.net.ssl.keyStore", "ssl.keystore.type": "javax.net.ssl.keyStoreType",
		"ssl.keystore.password": "javax.net.ssl.keyStorePassword", "ssl.key.password": "javax.net.ssl.keyStorePassword",
	}
	s, err := Load(func(key string) string {
		if option, ok := options[key]; ok {
			return JavaOption(option)
		}
		return ""
	})
	if err != nil {
		text := err.Error()
		for key, option := range options {
			text = strings.ReplaceAll(text, key, "-D"+option)
		}
		return nil, errors.New(text)
	}
	s.checkHost = true
	if s.trusted == nil {
		s.trustStore = "a trust store (KAFKA_OPTS has no -D" + javaTrustStore + " that names a file)"
	}
	return s, nil
}

// JavaAuthorities returns the certificates in Java's trust store, or nil if no option names one.
func JavaAuthorities() ([]*x509.Certificate, error) {
	path := JavaOption(javaTrustStore)
	if path == "" || path == "NONE" {
		return nil, nil
	}
	var s Settings
	err := s.loadTrusted(func(string) string { return "" })
	if err == nil && s.trusted == nil {
		err = os.ErrNotExist
	}
	if err = cmp.Or(err, s.unreadable); err != nil {
		return nil, fmt.Errorf("-D%s=%s: %w", javaTrustStore, path, err)
	}
	return s.anchors, nil
}
