package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// Admin sends requests to brokers or to the controllers in bootstrap.controllers, as Kafka's
// AdminClient does. Each call has a name, is retried until default.api.timeout.ms has passed, and
// fails with the AdminClient's exceptions.
type Admin struct {
	Context       context.Context // its end cancels all calls
	Config        *clientconf.Config
	Log           *Log
	OnControllers bool          // send requests to controllers, not to brokers
	Timeout       time.Duration // default.api.timeout.ms
	extra         []kgo.Opt
	seeds         []*kgo.Broker
	next          int
	client        *kgo.Client
	hook          *connectionHook
	nodes         map[int32]*kgo.Client // by id, created on first use
	addrs         map[int32]string
	active        int32 // id of the active controller, -1 if unknown
	inKRaftMode   bool  // a bootstrap node was seen to be
	local         bool  // see IsLocal
	signpost      signpost
	repeats       int // see Repeats
	// ReadCommitted makes end-offset lookups return the last stable offset.
	ReadCommitted bool
	// PlainTimeouts is for our own tools, whose errors need not look like the AdminClient's.
	PlainTimeouts bool
}

// errNoNode indicates that the address of the required node is unknown.
var errNoNode = errors.New("unknown node")

// NewAdmin creates an admin client from properties containing bootstrap.servers or
// bootstrap.controllers. Its calls end with ctx, and it writes warnings to log. extra options
// override those from the properties. The error is a KafkaException around a ConfigException.
func NewAdmin(ctx context.Context, log io.Writer, props []Property, extra ...kgo.Opt) (*Admin, error) {
	a := &Admin{Context: ctx, extra: extra, Log: NewLog(log), nodes: make(map[int32]*kgo.Client), addrs: make(map[int32]string), active: -1, local: IsLocal(props)}
	fail := func(err error) error {
		var j *JavaError
		if !errors.As(err, &j) {
			return err
		}
		return &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Failed to create new KafkaAdminClient", Inner: j}
	}
	var err error
	if a.Config, err = newConfig(clientconf.Admin, props); err != nil {
		return nil, err
	}
	key := "bootstrap.servers"
	if a.Config.Given("bootstrap.controllers") {
		a.OnControllers, key = true, "bootstrap.controllers"
	}
	addrs, err := clientconf.Addresses(key, a.Config.List(key))
	if err != nil {
		return nil, fail(ConfigException(err))
	}
	a.Timeout = a.Config.Duration("default.api.timeout.ms")
	if r := a.Config.Duration("request.timeout.ms"); a.Timeout < r {
		if a.Config.Given("default.api.timeout.ms") {
			return nil, fail(&JavaError{Class: config.ConfigException, Text: "The specified value of default.api.timeout.ms must be no smaller than the value of request.timeout.ms."})
		}
		a.Timeout = r
	}
	if a.client, a.hook, err = a.connect(addrs); err != nil {
		return nil, fail(err)
	}
	a.seeds = a.client.SeedBrokers()
	return a, nil
}

// ToControllers returns a client with the same properties that sends its requests to controllers.
func (a *Admin) ToControllers(addrs []string) (*Admin, error) {
	c := *a
	c.OnControllers, c.next, c.active, c.signpost = true, 0, -1, signpost{}
	c.nodes, c.addrs = make(map[int32]*kgo.Client), make(map[int32]string)
	var err error
	if c.client, c.hook, err = c.connect(addrs); err != nil {
		return nil, err
	}
	c.seeds = c.client.SeedBrokers()
	return &c, nil
}

func (a *Admin) connect(addrs []string) (*kgo.Client, *connectionHook, error) {
	hook := newHook(a.Config, a.Log)
	opts, err := a.Config.Options(addrs)
	if err != nil {
		return nil, nil, ConfigException(err)
	}
	if a.OnControllers {
		// franz-go refreshes its metadata regularly. A controller would close the connection.
		versions := kversion.Stable()
		versions.SetMaxKeyVersion(kmsg.Metadata.Int16(), -1)
		opts = append(opts, kgo.MaxVersions(versions))
	}
	cl, err := kgo.NewClient(slices.Concat(opts, sharedOptions(hook), a.extra, []kgo.Opt{kgo.RequestRetries(0)})...)
	return cl, hook, err
}

// Close closes all connections.
func (a *Admin) Close() {
	a.client.Close()
	for _, c := range a.nodes {
		c.Close()
	}
}

// BootstrapNodes returns the connections that Any uses.
func (a *Admin) BootstrapNodes() []*kgo.Broker { return a.seeds }

// StartAt makes Any begin with the bootstrap node of this index.
func (a *Admin) StartAt(i int) { a.next = i }

// Prefer makes Any use these nodes, and after them the first configured bootstrap server.
func (a *Admin) Prefer(nodes []*kgo.Broker) {
	a.seeds, a.next = append(slices.Clone(nodes), a.client.SeedBrokers()[0]), 0
}

// ForgetController makes the next call look up the active controller again.
func (a *Admin) ForgetController() { a.active = -1 }

// Refusal returns why a node rejects this client's login or certificate, or nil.
func (a *Admin) Refusal() error { return a.hook.refusal() }

// seed sends a request to one of the bootstrap nodes. If there are several, each gets only part of
// the timeout, because a node may accept connections and never respond.
func (a *Admin) seed(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if n := len(a.seeds); n > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, a.Timeout/time.Duration(n+1))
		defer cancel()
	}
	resp, err := a.seeds[a.next%len(a.seeds)].Request(ctx, req)
	if err != nil {
		a.next++
	}
	return resp, err
}

// node returns a connection to the node with this id.
func (a *Admin) node(ctx context.Context, id int32) (*kgo.Broker, error) {
	if a.addrs[id] == "" {
		if err := a.discover(ctx); err != nil {
			return nil, err
		}
		if a.addrs[id] == "" {
			return nil, a.unknownNode(ctx, id)
		}
		if c := a.nodes[id]; c != nil {
			c.Close()
			delete(a.nodes, id)
		}
	}
	if a.nodes[id] == nil {
		c, _, err := a.connect([]string{a.addrs[id]})
		if err != nil {
			return nil, err
		}
		a.nodes[id] = c
	}
	return a.nodes[id].SeedBrokers()[0], nil
}

// discover looks up the nodes' addresses and the active controller.
func (a *Admin) discover(ctx context.Context) error {
	if !a.OnControllers {
		resp, err := a.askForBrokers(ctx)
		if err != nil {
			return err
		}
		for _, n := range resp.Brokers {
			a.addrs[n.NodeID] = net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port)))
		}
		a.active = resp.ControllerID
		return nil
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = 2
	resp, err := req.RequestWith(ctx, seedRequester{a})
	if err != nil {
		return err
	}
	if err := CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	for _, n := range resp.Brokers {
		a.addrs[n.NodeID] = net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port)))
	}
	a.active = resp.ControllerID
	return nil
}

// askForBrokers asks a bootstrap node for Metadata without topics.
func (a *Admin) askForBrokers(ctx context.Context) (*kmsg.MetadataResponse, error) {
	return LookUpTopics().RequestWith(ctx, seedRequester{a})
}

// notReady is a retriable error code from a broker.
type notReady struct{ code int16 }

func (e notReady) Error() string { return CodeError(e.code, nil).Text }

// seedRequester sends a request to one of the bootstrap nodes.
type seedRequester struct{ a *Admin }

func (r seedRequester) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return r.a.seed(ctx, req)
}

// try calls send until it succeeds, fails with a non-retriable error, or the timeout expires.
func (a *Admin) try(call string, timeout time.Duration, send func(context.Context) (kmsg.Response, error)) (kmsg.Response, error) {
	start := time.Now()
	deadline := start.Add(timeout)
	pause := max(a.Config.Duration("retry.backoff.ms"), 10*time.Millisecond)
	retries := backoff.Backoff{First: pause, Max: max(a.Config.Duration("retry.backoff.max.ms"), pause)}
	tries, noNode, reason := 0, false, ""
	for {
		ctx, cancel := context.WithDeadline(a.Context, minTime(deadline, time.Now().Add(a.Config.Duration("request.timeout.ms"))))
		tries++
		resp, err := send(ctx)
		cancel()
		if err == nil {
			return resp, nil
		}
		a.signpost = signpost{}
		if final := FinalError(err); final != nil {
			return nil, final
		}
		if a.Context.Err() != nil {
			return nil, a.Context.Err()
		}
		if errors.Is(err, errNoNode) {
			noNode = true
		}
		left := time.Until(deadline)
		if !errors.Is(err, context.DeadlineExceeded) {
			reason = ": " + err.Error()
		}
		if left <= 0 {
			if a.PlainTimeouts {
				return nil, Exception("TimeoutException", fmt.Sprintf("no answer within %v%s", timeout, reason))
			}
			if noNode || !a.hook.everConnected() {
				return nil, Exception("TimeoutException", "Timed out waiting for a node assignment. Call: "+call)
			}
			now := time.Now().UnixMilli()
			return nil, Exception("TimeoutException", fmt.Sprintf("Call(callName=%s, deadlineMs=%d, tries=%d, nextAllowedTryMs=%d) timed out at %d after %d attempt(s)",
				call, deadline.UnixMilli(), tries, now+pause.Milliseconds(), now, tries))
		}
		if !failedToDial(err) {
			a.repeats++
		}
		_ = Sleep(a.Context, min(pause, left))
		pause = retries.Next(pause)
	}
}

// Repeats counts the attempts that were repeated, although a node may have acted on them. If it
// grows during a change, a refusal may only mean that an earlier attempt has made the change.
func (a *Admin) Repeats() int { return a.repeats }

func failedToDial(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

func minTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// FinalError returns the exception for a non-retriable error, and nil for any other error.
func FinalError(err error) error {
	var j *JavaError
	if errors.As(err, &j) {
		return j
	}
	if login, ok := errors.AsType[*clientconf.LoginError](err); ok {
		return Exception("SaslAuthenticationException", login.Error())
	}
	if tlsconf.Rejected(err) {
		return Exception("SslAuthenticationException", "SSL handshake failed: "+err.Error())
	}
	var k *fkerr.Error
	if errors.As(err, &k) {
		switch k.Code {
		case 58, 33, 34: // SASL_AUTHENTICATION_FAILED, UNSUPPORTED_SASL_MECHANISM, ILLEGAL_SASL_STATE
			return Exception(classOf(k.Code), saslText(err, k))
		case 35: // UNSUPPORTED_VERSION
			return Exception("UnsupportedVersionException", "The version of API is not supported.")
		}
	}
	if unsupported(err) {
		return Exception("UnsupportedVersionException", "The node does not support the API that this call needs.")
	}
	return nil
}

// unsupported reports whether a request wasn't sent, because the node lacks its API.
func unsupported(err error) bool {
	return strings.Contains(err.Error(), "broker is too old") || strings.Contains(err.Error(), "request key is unknown")
}

// saslText returns the broker's message about a failed authentication.
func saslText(err error, k *fkerr.Error) string {
	s := err.Error()
	if i := strings.LastIndex(s, "Authentication failed"); i >= 0 {
		s = s[i:]
		if j := strings.Index(s, ": "+k.Message); j >= 0 {
			s = s[:j]
		}
		return s
	}
	return k.Description
}

// RequestTimeoutMillis returns request.timeout.ms, for a request's own timeout field.
func (a *Admin) RequestTimeoutMillis() int32 {
	return int32(min(a.Config.Int("request.timeout.ms"), math.MaxInt32))
}
