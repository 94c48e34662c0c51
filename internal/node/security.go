package node

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/security/saslconf"
	"github.com/highwater/highwater/internal/security/tlsconf"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/transport/server"
)

// security holds the certificates and logins of the node's listeners and of its connections to
// other nodes.
type security struct {
	*shared
	credentials credentials
	// toControllers and toBrokers secure connections to other nodes.
	toControllers, toBrokers peer.Security
	noBrokers                bool // toBrokers is unusable

	warned sync.Map // the keys are the tlsconf.Warnings that have been logged

	mu     sync.Mutex
	stores map[string]stores // by listener name; guarded by mu
}

func newSecurity(n *shared) *security {
	return &security{shared: n, credentials: credentials{shared: n}, stores: map[string]stores{}}
}

// stores contains the TLS settings of a listener name. Connections to other nodes share them.
type stores struct {
	*tlsconf.Settings
	server *tlsconf.Server // nil if this node has no listener with the name
	// uses lists what the certificate is needed for.
	uses []x509.ExtKeyUsage
}

// listenerError adds the listener to an error in its security settings.
func listenerError(listener string, err error) error {
	class := config.ConfigException
	if e, ok := errors.AsType[*config.Error](err); ok {
		class = e.Class
	}
	return &StartError{Class: class, Text: fmt.Sprintf("Listener %s: %v", listener, err), Err: err}
}

// start prepares the connections to other nodes.
func (s *security) start(context.Context) (err error) {
	c := s.static
	if s.toControllers, err = s.outgoing(s.controllerListener(), "sasl.mechanism.controller.protocol", c.SASLMechanismControllerProtocol()); err != nil {
		return err
	}
	s.toBrokers, err = s.outgoing(c.InterBrokerListener, "sasl.mechanism.inter.broker.protocol", c.SASLMechanismInterBrokerProtocol())
	if err != nil && !needsBrokers(c) {
		s.log.Info("this controller cannot connect to brokers; unclean elections will not compare the replicas", "error", err)
		s.noBrokers, err = true, nil
	}
	if err != nil {
		return err
	}
	saslconf.Prepare(s.toControllers.SASL)
	if needsBrokers(c) {
		saslconf.Prepare(s.toBrokers.SASL)
	}
	return nil
}

// stop ends the renewal of this node's tokens.
func (s *security) stop(context.Context) error {
	saslconf.Close(s.toControllers.SASL)
	saslconf.Close(s.toBrokers.SASL)
	return nil
}

// needsBrokers reports whether a node can't start without its settings for connections to brokers.
// Kafka's controllers start without them.
func needsBrokers(c *config.Broker) bool { return c.IsBroker || c.Migrates() }

// mayLackLogin reports whether a node starts despite this error in its own login, because a single
// broker can do without one.
func mayLackLogin(c *config.Broker, listener string, err error) bool {
	return errors.Is(err, saslconf.ErrNoLogin) && c.IsBroker && !slices.Contains(c.ControllerListenerNames, listener)
}

// outgoing returns the security of connections to other nodes' listeners with the given name.
func (s *security) outgoing(listener, mechanismKey, mechanism string) (peer.Security, error) {
	c := s.static
	out := peer.Security{Listener: listener}
	if config.UsesTLS(c.Protocols[listener]) {
		if err := s.openStores(c, listener); err != nil {
			return out, listenerError(listener, err)
		}
		out.TLS = func() *tlsconf.Settings { return s.storesOf(listener).Settings }
	}
	if config.UsesSASL(c.Protocols[listener]) {
		var err error
		settings := loginSettings(c, listener, mechanism)
		settings.Log = logging.Named(s.log, logging.SASL).With("listener", listener)
		out.SASL, err = settings.Client()
		if mayLackLogin(c, listener, err) {
			s.log.Warn("this broker cannot log in to brokers; replication and transactions will fail", "listener", listener, "error", err)
			out.SASL, err = saslconf.Failing(mechanism, err), nil
		}
		if err != nil {
			return out, listenerError(listener, fmt.Errorf("%s=%s: %w", mechanismKey, mechanism, err))
		}
	}
	return out, nil
}

func loginSettings(c *config.Broker, listener, mechanism string) saslconf.Properties {
	return saslconf.Properties{Listener: listener, Mechanism: mechanism, Get: c.Security(listener, mechanism),
		OldClients: c.HighwaterOldClientsEnable(),
		// The right to change configs must not include the right to read files or internal URLs.
		Trusted: func(text string) bool {
			return slices.ContainsFunc(slices.Collect(maps.Values(c.StaticMap())), func(v string) bool { return strings.TrimSpace(v) == text })
		},
	}
}

// protect adds TLS and SASL to a listener, as its security protocol requires.
func (s *security) protect(c *config.Broker, l *server.Listener) (err error) {
	name := l.Name
	l.Protocol = c.Protocols[name]
	if config.UsesTLS(l.Protocol) {
		err = s.openStores(c, name)
		l.Wrap = tlsconf.Current(func() *tlsconf.Server { return s.storesOf(name).server }).Accept
	}
	if err == nil && config.UsesSASL(l.Protocol) {
		l.SASL, err = s.mechanisms(c, name)
		size, sizeErr := c.ForListener(name, "sasl.server.max.receive.size")
		l.MaxLoginBytes, err = int32(size.Int), cmp.Or(err, sizeErr)
	}
	if err != nil {
		return listenerError(name, err)
	}
	return nil
}

// mechanisms returns at least one SASL mechanism for a listener.
func (s *security) mechanisms(c *config.Broker, listener string) (out []sasl.Mechanism, err error) {
	names, err := enabledMechanisms(c, listener)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		m, err := loginSettings(c, listener, name).Server(s.life, s.credentials.find, logging.Named(s.log, logging.SASL))
		if err != nil {
			return nil, mechanismError(name, err)
		}
		out = append(out, m)
	}
	return out, nil
}

func enabledMechanisms(c *config.Broker, listener string) ([]string, error) {
	names, err := c.ForListener(listener, "sasl.enabled.mechanisms")
	if err != nil || len(names.List) == 0 {
		return nil, cmp.Or(err, errors.New("sasl.enabled.mechanisms is empty"))
	}
	return names.List, nil
}

func mechanismError(name string, err error) error {
	return fmt.Errorf("%s in sasl.enabled.mechanisms: %w", name, err)
}

func (s *security) storesOf(listener string) stores {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stores[listener]
}

func (s *security) setStores(listener string, st stores) {
	if err := st.CheckDates(time.Now()); err != nil {
		s.log.Warn("certificate is not valid now; renew it, or correct the clock", "listener", listener, "error", err)
	}
	s.warnOfStores(st.warnings())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stores[listener] = st
}

// expiries yields the expiry of each certificate in use, sorted by listener.
func (s *security) expiries(yield func(listener string, at time.Time) bool) {
	c := s.Config()
	for _, name := range slices.Sorted(maps.Keys(c.Protocols)) {
		inUse := config.UsesTLS(c.Protocols[name]) && (listens(c, name) || betweenNodes(c, name))
		if st := s.storesOf(name); inUse && st.Settings != nil && !st.Expiry().IsZero() && !yield(name, st.Expiry()) {
			return
		}
	}
}

// openStores reads the stores of a listener name, unless a listener already uses them.
func (s *security) openStores(c *config.Broker, listener string) error {
	if c == s.static && s.storesOf(listener).Settings != nil {
		return nil
	}
	st, err := readStores(c, listener)
	if err == nil {
		s.setStores(listener, st)
	}
	return err
}

func listens(c *config.Broker, listener string) bool {
	return slices.ContainsFunc(c.Listeners, func(e config.Endpoint) bool { return e.Listener == listener })
}

// betweenBrokers reports whether this node connects to other brokers' listeners with this name.
func betweenBrokers(c *config.Broker, listener string) bool {
	return c.IsBroker && listener == c.InterBrokerListener
}

func betweenNodes(c *config.Broker, listener string) bool {
	return betweenBrokers(c, listener) || slices.Contains(c.ControllerListenerNames, listener)
}

func readStores(c *config.Broker, listener string) (st stores, err error) {
	get := c.Security(listener, "")
	if st.Settings, err = tlsconf.Load(get); err != nil {
		return st, err
	}
	if !listens(c, listener) {
		// A broker can't see whether the controllers ask for its certificate. Assume that they do.
		if auth := c.WithPrefix(listenerPrefix(listener))["ssl.client.auth"]; !strings.EqualFold(strings.TrimSpace(auth), "none") {
			st.uses = append(st.uses, x509.ExtKeyUsageClientAuth)
		}
		return st, nil
	}
	rules := get("ssl.principal.mapping.rules")
	if config.UsesSASL(c.Protocols[listener]) {
		rules = "DEFAULT" // the principal comes from the login
	}
	if st.server, err = st.Server(get("ssl.client.auth"), rules); err != nil {
		return st, err
	}
	st.uses = append(st.uses, x509.ExtKeyUsageServerAuth)
	if betweenNodes(c, listener) && st.server.ChecksClients() {
		st.uses = append(st.uses, x509.ExtKeyUsageClientAuth)
	}
	if betweenBrokers(c, listener) {
		err = st.server.CheckPeer(st.Settings)
	}
	return st, err
}

func listenerPrefix(listener string) string {
	return "listener.name." + strings.ToLower(listener) + "."
}

// checkNext returns an error if next would fail where st works. Open connections would hide that
// until the next election or restart.
func (st stores) checkNext(next stores, c *config.Broker, listener string, now time.Time) error {
	err := cmp.Or(st.CheckRenewal(next.Settings, now), st.CheckSuccessor(next.Settings, c.SSLAllowDNChanges(), c.SSLAllowSANChanges()))
	if err != nil {
		return err
	}
	for _, use := range next.uses {
		if lacked := slices.Contains(st.uses, use) && st.CheckUse(use) != nil; !lacked {
			err = cmp.Or(err, next.CheckUse(use))
		}
		if betweenNodes(c, listener) {
			err = cmp.Or(err, st.CheckTrust(next.Settings, use, now))
		}
	}
	switch {
	case err != nil && next.server == nil:
		return fmt.Errorf("this broker could not connect to the controllers: %w (if they don't ask for certificates, set %sssl.client.auth=none on this broker only)", err, listenerPrefix(listener))
	case err != nil && betweenNodes(c, listener):
		return fmt.Errorf("nodes could not connect to each other: %w", err)
	case err == nil && betweenBrokers(c, listener) && st.server != nil && st.CheckDates(now) == nil:
		// This also covers a change of ssl.client.auth, which the other brokers don't have yet.
		return cmp.Or(next.server.CheckPeer(st.Settings), st.server.CheckPeer(next.Settings))
	}
	return err
}

// newStores reads the stores that are in use again, and returns those that may replace the current
// ones. The error describes the first one that may not.
func (s *security) newStores(c *config.Broker) (changed map[string]stores, failure error) {
	changed = map[string]stores{}
	for _, listener := range slices.Sorted(maps.Keys(c.Protocols)) {
		old := s.storesOf(listener)
		if old.Settings == nil || !config.UsesTLS(c.Protocols[listener]) || (old.server != nil && !listens(c, listener)) {
			continue
		}
		st, err := readStores(c, listener)
		if err == nil {
			err = old.checkNext(st, c, listener, time.Now())
		}
		if err != nil {
			failure = cmp.Or(failure, listenerError(listener, err))
		} else {
			changed[listener] = st
		}
	}
	return changed, failure
}

// reload makes new connections use the TLS settings in c. As in Kafka, it also picks up files that
// have changed under the same name.
func (s *security) reload(c *config.Broker) {
	changed, err := s.newStores(c)
	if err != nil {
		s.log.Error("could not reload certificates; keeping the previous ones", "error", err)
	}
	for listener, st := range changed {
		if !s.storesOf(listener).SameStores(st.Settings) {
			s.log.Info("reloaded certificates", "listener", listener)
		}
		s.setStores(listener, st)
	}
}

// adoptLogins applies dynamic SASL settings to a broker listener before it serves. They weren't
// known yet when the listener was bound.
func (s *security) adoptLogins(c *config.Broker, listener string, on *server.Server) {
	if !config.UsesSASL(c.Protocols[listener]) || !s.static.LoginsDiffer(c, listener) {
		return
	}
	m, err := s.mechanisms(c, listener)
	if err == nil {
		err = on.SetSASL(listener, m)
	}
	if err != nil {
		s.log.Error("could not use dynamic SASL settings; using those from the file", "listener", listener, "error", err)
	}
}

// check returns an error if the node could not apply the security settings of a new configuration.
func (s *security) check(c *config.Broker) error {
	if _, err := s.newStores(c); err != nil {
		return err
	}
	for _, e := range c.Listeners {
		var err error
		added := !listens(s.Config(), e.Listener)
		if added && config.UsesTLS(e.Protocol) {
			_, err = readStores(c, e.Listener)
		}
		if err == nil && config.UsesSASL(e.Protocol) && (added || s.Config().LoginsDiffer(c, e.Listener)) {
			_, err = s.mechanisms(c, e.Listener)
		}
		if err != nil {
			return listenerError(e.Listener, err)
		}
	}
	return nil
}
