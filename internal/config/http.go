package config

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

const (
	httpListenerKey = "highwater.http.listener"
	httpOpenKey     = "highwater.http.open"
	httpUsersKey    = "highwater.http.users"
)

// HTTP describes the listener for health checks and metrics.
type HTTP struct {
	Host  string // "" means all addresses
	Port  int
	TLS   bool
	Users map[string]string // passwords by name; empty if no password is required
	// Open means that anybody may read the probes and the metrics, and nobody anything else.
	Open bool
	// Security looks up an ssl.* key in the file, first with the prefix listener.name.http.
	Security func(key string) string
}

// HTTP returns the settings of the HTTP listener, or nil if there is none. The error is an *Error.
// It never quotes a value, because both keys may contain a password.
func (b *Broker) HTTP() (*HTTP, error) { return ParseHTTP(b.static) }

// ParseHTTP is like Broker.HTTP, for the keys of any file.
func ParseHTTP(values map[string]string) (*HTTP, error) {
	text := trim(values[httpListenerKey])
	if text == "" {
		return nil, nil
	}
	h := parseHTTPListener(text)
	if h == nil {
		return nil, httpError(httpListenerKey, "write http://HOST:PORT or https://HOST:PORT, for example http://:9404")
	}
	if users := values[httpUsersKey]; trim(users) != "" {
		for i, entry := range strings.Split(users, ",") {
			name, password, _ := strings.Cut(trim(entry), ":")
			if name == "" || password == "" || h.Users[name] != "" {
				return nil, httpError(httpUsersKey, fmt.Sprintf("entry %d needs a name of its own and a password; write NAME:PASSWORD,NAME:PASSWORD", i+1))
			}
			h.Users[name] = password
		}
	}
	h.Security = (&Broker{static: values}).Security("http", "")
	h.Open = strings.EqualFold(trim(values[httpOpenKey]), "true")
	if h.Open && len(h.Users) > 0 {
		return nil, httpError(httpOpenKey, "an open listener asks for no password; remove this key, so that "+httpUsersKey+" applies")
	}
	// Without a trust store, a certificate from any public authority would be accepted.
	certificates := strings.EqualFold(h.Security("ssl.client.auth"), "required") &&
		h.Security("ssl.truststore.location")+h.Security("ssl.truststore.certificates") != ""
	if h.Open || (h.TLS && (len(h.Users) > 0 || certificates)) {
		return h, nil
	}
	if h.Host == "" || strings.EqualFold(h.Host, "localhost") {
		h.Host = "127.0.0.1"
	}
	if a, err := netip.ParseAddr(h.Host); err != nil || !a.IsLoopback() {
		return nil, httpError(httpListenerKey, "only a loopback address is allowed without TLS and users; use https:// and set "+httpUsersKey+
			", or leave out the host. To serve only probes and metrics, to anybody, set "+httpOpenKey+"=true")
	}
	return h, nil
}

// parseHTTPListener returns nil if the text is invalid.
func parseHTTPListener(text string) *HTTP {
	scheme, address, _ := strings.Cut(strings.ToLower(text), "://")
	i := strings.LastIndexByte(address, ':')
	port, err := strconv.ParseUint(address[i+1:], 10, 16)
	if (scheme != "http" && scheme != "https") || i < 0 || err != nil || strings.ContainsAny(address, "@/, ") {
		return nil
	}
	return &HTTP{Host: strings.Trim(address[:i], "[]"), Port: int(port), TLS: scheme == "https", Users: map[string]string{}}
}

func httpError(key, fix string) error {
	return configError(key, "Invalid value for configuration %s: %s", key, fix)
}
