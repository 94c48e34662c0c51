package setup

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
)

const about = `Sets up a cluster with TLS, logins, ACLs, metrics and rules for topics.

  highwater init --controllers c1,c2,c3 --brokers b1@a,b2@b,b3@c --out DIR
        writes a folder for each host, an authority, admin.properties and Prometheus' configuration
  sudo highwater init --install FOLDER
        installs a host's folder there, beside the Debian package, and starts its node
  highwater init --brokers b4@a --out DIR
        adds a host
  highwater init --renew --out DIR
        issues new certificates; then install the folders again

A host in both lists gets both roles, and @ names its rack. All commands are safe to repeat, also after a lost disk.
Install the last of the controllers last: it begins the cluster once all other nodes say that they have no metadata.
The guide is highwater docs start/production.`

// Tool is highwater init, with the other tools that an installation needs.
type Tool struct {
	Storage, Config func(*tool.Env) int
}

// Run implements highwater init.
func (t Tool) Run(e *tool.Env) int {
	return tool.Run(func() error { return t.run(tool.NewCommandLine(e)) }, func(err error) { e.Errorf("highwater init: %v", err) })
}

func (t Tool) run(o *tool.CommandLine) error {
	controllers := o.Value("controllers", "HOST[@RACK],…", "The hosts of the controllers, by name or IP address. Use three or five.")
	brokers := o.Value("brokers", "HOST[@RACK],…", "The hosts of the brokers. Give a rack to all of them, or to none.")
	out := o.Value("out", "DIR", "The cluster's directory: a new one, or that of an earlier run. Keep it safe.")
	renew := o.Flag("renew", "Give each folder a new key and certificate, and the present ca.pem of DIR.")
	caCert := o.Value("ca-cert", "FILE", "Your own authority, in PEM: the certificate that signs, and its chain up to the root.")
	caKey := o.Value("ca-key", "FILE", "Its key, in PEM. It is not copied, so give both options again to add hosts or to renew.")
	install := o.Value("install", "FOLDER", "Install this folder on this host.")
	timeout := o.Value("timeout", "DURATION", "How long the host that begins the cluster waits for the other nodes.").Default("1m")
	if err := o.ParseOrHelp(about); err != nil {
		return err
	}
	if len(o.Rest) > 0 {
		return fmt.Errorf("%q belongs to no option; separate hosts with commas, without blanks", o.Rest[0])
	}
	if err := o.ExactlyOne(out, install); err != nil {
		return err
	}
	for _, needs := range [][2]*tool.Option{{controllers, out}, {brokers, out}, {renew, out}, {caCert, out}, {caCert, caKey}, {caKey, caCert}, {timeout, install}} {
		if err := o.Needs(needs[0], needs[1]); err != nil {
			return err
		}
	}
	var bad error
	path := func(option *tool.Option) string {
		value, err := o.Get(option)
		if err == nil && value == "" && o.Has(option) {
			err = fmt.Errorf("--%s is empty", option.Names[0])
		}
		bad = cmp.Or(bad, err)
		return value
	}
	r := request{controllers: o.All(controllers), brokers: o.All(brokers), renew: o.Has(renew), dir: path(out), caCert: path(caCert), caKey: path(caKey)}
	folder := path(install)
	if bad != nil {
		return bad
	}
	if folder == "" {
		return r.write(o.Env, time.Now())
	}
	patience, err := o.Duration(timeout)
	if err != nil || patience < 0 {
		return errors.New("--timeout must be a duration, such as 30s or 5m")
	}
	m, err := thisMachine()
	if err != nil {
		return err
	}
	return (&installer{Env: o.Env, tools: t, machine: m, patience: patience}).install(folder)
}
