package saslconf

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	franz "github.com/twmb/franz-go/pkg/sasl"

	"github.com/highwater/highwater/internal/security/tlsconf"
)

// ZooKeeperClient returns the mechanism with which to log in to ZooKeeper, or nil if there is no
// login. Like ZooKeeper's Java client, it reads the section Client of the JAAS file. A Kerberos
// module selects GSSAPI, and any other module DIGEST-MD5.
func ZooKeeperClient() (franz.Mechanism, error) {
	if v := tlsconf.JavaOption("zookeeper.sasl.client"); v != "" && !strings.EqualFold(v, "true") {
		return nil, nil
	}
	sections, path, err := readSections()
	if err != nil {
		return nil, err
	}
	chosen := tlsconf.JavaOption("zookeeper.sasl.clientconfig")
	name := cmp.Or(chosen, "Client")
	switch {
	case len(sections[name]) > 0:
	case chosen == "":
		return nil, nil
	default:
		return nil, fmt.Errorf("-Dzookeeper.sasl.clientconfig names the section %s, but the JAAS file (%s) has none; add it, or set -D%s in KAFKA_OPTS", name, path, fileProperty)
	}
	m := sections[name][0]
	if m.class == loginModules[gssapi] {
		return zooKeeperKerberos(m.options)
	}
	if m.options["username"] == "" || m.options["password"] == "" {
		return nil, fmt.Errorf("%s in %s: %w for ZooKeeper; add the options username and password", name, path, ErrNoLogin)
	}
	// ZooKeeper's server has these fixed names.
	return digest{user: m.options["username"], password: m.options["password"], uri: "zookeeper/zk-sasl-md5"}, nil
}

func zooKeeperKerberos(options map[string]string) (franz.Mechanism, error) {
	principal, _, _ := strings.Cut(tlsconf.JavaOption("zookeeper.server.principal"), "@")
	service, host, _ := strings.Cut(principal, "/")
	m, err := kerberosLogin(options).Client(cmp.Or(service, tlsconf.JavaOption("zookeeper.sasl.client.username"), "zookeeper"))
	if err != nil || host == "" {
		return m, err
	}
	return fixedHost{m, host}, nil
}

// fixedHost logs in to servers that share one Kerberos principal.
type fixedHost struct {
	franz.Mechanism
	host string
}

func (f fixedHost) Authenticate(ctx context.Context, _ string) (franz.Session, []byte, error) {
	return f.Mechanism.Authenticate(ctx, f.host)
}
