package jolokia

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// The limits are guesses that leave room for a collector with a long list of MBeans.
const (
	maxBodyBytes = 1 << 20
	maxRequests  = 2000
	maxNameBytes = 4096
)

// request is one of Jolokia's requests. Its response repeats the exported fields.
type request struct {
	Type      string         `json:"type"`
	MBean     string         `json:"mbean,omitempty"`
	Attribute any            `json:"attribute,omitempty"` // a name or a list
	Path      string         `json:"path,omitempty"`
	Config    map[string]any `json:"config,omitempty"`
	Target    any            `json:"target,omitempty"`

	agent      *Agent
	query      url.Values // the options for all requests
	name       Name       // the MBeans that the request concerns
	attributes []string   // empty for all
	single     bool       // the value is that of the only attribute
	path       []string
	refusal    *failure // set if the request is not valid
}

// failure is an error as Jolokia reports it. Clients distinguish them by the class or the status.
type failure struct {
	class, text string
	status      int
}

func illegal(format string, args ...any) *failure {
	return &failure{"java.lang.IllegalArgumentException", fmt.Sprintf(format, args...), http.StatusBadRequest}
}

func notFound(what, format string, args ...any) *failure {
	return &failure{"javax.management." + what + "NotFoundException", fmt.Sprintf(format, args...), http.StatusNotFound}
}

// parse returns the requests in an HTTP request. bulk means that the response is a list.
func (a *Agent) parse(w http.ResponseWriter, r *http.Request) (requests []request, bulk bool, err error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, false, err
	}
	if r.Method == http.MethodPost {
		requests, bulk, err = parseBody(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	} else {
		requests = []request{parsePath(cmp.Or(query.Get("p"), strings.TrimPrefix(r.URL.Path, Path)))}
	}
	for i := range requests {
		requests[i].agent, requests[i].query = a, query
		requests[i].refusal = requests[i].check()
	}
	return requests, bulk, err
}

func parseBody(r io.Reader) (requests []request, bulk bool, err error) {
	body, err := io.ReadAll(r)
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, false, fmt.Errorf("the body has more than %d bytes; send fewer requests at once", maxBodyBytes)
	} else if err != nil {
		return nil, false, err
	}
	list := []json.RawMessage{body}
	bulk = bytes.HasPrefix(bytes.TrimSpace(body), []byte("["))
	if bulk {
		list = nil
		if err := json.Unmarshal(body, &list); err != nil {
			return nil, false, fmt.Errorf("the body is not JSON: %w", err)
		}
	}
	if len(list) > maxRequests {
		return nil, false, fmt.Errorf("the body has %d requests; send at most %d at once", len(list), maxRequests)
	}
	requests = make([]request, len(list))
	for i, text := range list {
		if err := json.Unmarshal(text, &requests[i]); err != nil {
			return nil, false, fmt.Errorf("request %d: %w", i+1, err)
		}
	}
	return requests, bulk, nil
}

// parsePath parses the path of a GET request, such as /read/MBEAN/ATTRIBUTE/PATH.
func parsePath(path string) request {
	parts := split(path)
	next := func() (part string) {
		if len(parts) > 0 {
			part, parts = parts[0], parts[1:]
		}
		return part
	}
	q := request{Type: strings.ToLower(cmp.Or(next(), "version"))}
	if q.Type == "read" || q.Type == "search" {
		q.MBean = next()
	}
	if q.Type == "read" {
		if attribute := next(); attribute != "" {
			q.Attribute = attribute
		}
	}
	for i := range parts {
		parts[i] = escaper.Replace(parts[i])
	}
	q.Path = strings.Join(parts, "/")
	return q
}

var escaper = strings.NewReplacer("!", "!!", "/", "!/")

// split splits a path at its slashes. An exclamation mark makes the next character an ordinary one.
func split(path string) (parts []string) {
	path = strings.TrimLeft(path, "/")
	var part []byte
	for i := 0; i < len(path); i++ {
		if path[i] == '/' {
			parts, part = append(parts, string(part)), nil
			continue
		}
		if path[i] == '!' && i+1 < len(path) {
			i++
		}
		part = append(part, path[i])
	}
	if len(part) > 0 {
		parts = append(parts, string(part))
	}
	return parts
}

// check fills in the unexported fields from the exported ones.
func (q *request) check() *failure {
	q.Type, q.path = strings.ToLower(q.Type), split(q.Path)
	switch {
	case q.Target != nil:
		q.Target = nil // it may contain a password
		return illegal("this agent is not a proxy; remove target")
	case len(q.MBean) > maxNameBytes || len(q.Path) > maxNameBytes:
		return illegal("mbean and path may have at most %d bytes", maxNameBytes)
	case q.Type != "read" && !q.agent.Policy.allows(q.Type): // single attributes may be allowed
		return forbidden("the policy doesn't allow the command %s", q.Type)
	}
	switch q.Type {
	case "version":
		return nil
	case "list":
		q.name = (Name{domain: "*", more: true})
		if len(q.path) > 0 {
			q.name.domain = q.path[0]
		}
		if len(q.path) > 1 {
			return q.setName(q.path[0] + ":" + q.path[1])
		}
		return nil
	case "read", "search":
		if f := cmp.Or(q.setName(q.MBean), q.setAttributes()); f != nil {
			return f
		}
		q.MBean = q.name.text(true)
		return nil
	case "write", "exec", "notification":
		return forbidden("Command type %s not allowed: the MBeans can only be read", q.Type)
	}
	return illegal("No type with name '%s' exists; use read, search, list or version", q.Type)
}

func (q *request) setName(text string) *failure {
	var err error
	if q.name, err = ParseName(text); err != nil {
		return illegal("Invalid object name. %v", err)
	}
	return nil
}

func (q *request) setAttributes() *failure {
	switch a := q.Attribute.(type) {
	case nil:
	case string:
		q.attributes = strings.FieldsFunc(a, func(c rune) bool { return c == ',' })
		if len(q.attributes) > 1 {
			q.Attribute = q.attributes
		}
		q.single = len(q.attributes) == 1
	case []any:
		for _, element := range a {
			name, ok := element.(string)
			if !ok {
				return illegal("attribute must only contain names")
			}
			q.attributes = append(q.attributes, name)
		}
	default:
		return illegal("attribute must be a name or a list of names")
	}
	q.attributes = slices.Compact(slices.Sorted(slices.Values(q.attributes)))
	return nil
}

// option returns one of Jolokia's processing parameters, or "".
func (q *request) option(name string) string {
	if value, ok := q.Config[name]; ok {
		return fmt.Sprint(value)
	}
	return cmp.Or(q.query.Get(name), q.agent.Defaults[name])
}

func (q *request) wants(attribute string) bool {
	_, found := slices.BinarySearch(q.attributes, attribute)
	return found || len(q.attributes) == 0
}

// wantsRates reports whether the response could contain a moving average.
func (q *request) wantsRates() bool {
	return q.Type == "read" && q.refusal == nil && slices.ContainsFunc(movingAverages[:], func(a movingAverage) bool { return q.wants(a.attribute) })
}
