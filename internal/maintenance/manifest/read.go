package manifest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/security/auth"
)

const (
	apiGroup  = "kafka.strimzi.io"
	topicKind = "KafkaTopic"
	userKind  = "KafkaUser"
)

// Read adds the resources of a file of YAML or JSON, or its mistakes to Errors.
func (f *Files) Read(path string, text []byte) {
	if f.Topics == nil {
		f.Topics, f.Users, f.idleTopics, f.idleUsers = map[string]*Topic{}, map[string]*User{}, map[string]bool{}, map[string]bool{}
	}
	// A real file has fewer nodes than bytes, unless it shares long lists by aliases.
	r := &reader{Files: f, path: path, budget: 1_000_000 + 20*len(text)}
	text = bytes.ReplaceAll(text, []byte("\n\ufeff"), []byte("\n")) // files with a BOM may have been joined
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			f.Errors = append(f.Errors, syntaxError(path, text, err))
			return
		}
		for _, n := range doc.Content {
			r.resource(r.resolve(n, "", 0), 0)
		}
	}
}

func syntaxError(path string, text []byte, err error) error {
	message := strings.TrimPrefix(err.Error(), "yaml: ")
	if bytes.Contains(text, []byte("{{")) || bytes.Contains(text, []byte("{%")) {
		message += "; if this file is a template, render it first"
	}
	if strings.Contains(message, "cannot start any token") && bytes.Contains(text, []byte("\t")) {
		message += "; indent with blanks, not with tabs"
	}
	if strings.HasPrefix(message, "line ") {
		return fmt.Errorf("%s, %s", path, message)
	}
	place := Place{path, faultyLine(string(text), message)}
	if strings.HasPrefix(message, "unknown anchor") { // its name may be a password
		message = "unknown anchor; put a text that begins with * in quotes"
	}
	return place.Errorf("%s", message)
}

// faultyLine is for the errors without a line: an unknown anchor, a byte that isn't text, and all
// in the first line.
func faultyLine(text, message string) int {
	var anchor string
	if rest, isAlias := strings.CutPrefix(message, "unknown anchor '"); isAlias {
		anchor, _, _ = strings.Cut(rest, "'")
	}
	isBinary := func(r rune) bool { return r == utf8.RuneError || (unicode.IsControl(r) && !unicode.IsSpace(r)) }
	return 1 + max(0, slices.IndexFunc(strings.Split(text, "\n"), func(line string) bool {
		if anchor != "" {
			return strings.Contains(line, "*"+anchor)
		}
		return strings.ContainsFunc(line, isBinary)
	}))
}

func (r *reader) note(v value, format string, args ...any) {
	r.Notes = append(r.Notes, r.place(v).Errorf(format, args...).Error())
}

// resource reads a document, or an item of a list.
func (r *reader) resource(v value, depth int) {
	v.name = ""
	m := r.mapping(v)
	if m.Node == nil {
		return
	}
	r.Documents++
	kind, api := r.text(m.fields["kind"]), r.text(m.fields["apiVersion"])
	group, _, _ := strings.Cut(api, "/")
	// A slip must be an error, because --prune would remove what is skipped.
	isNear := func(word, known string) bool {
		return config.Nearest(strings.ToLower(word), []string{strings.ToLower(known)}) != ""
	}
	isForeign := strings.Contains(api, "/") && !strings.Contains(group, "strimzi") && !isNear(group, apiGroup)
	isLike := func(known string) bool { return isNear(kind, known) }
	switch {
	case kind == "List" || kind == topicKind+"List" || kind == userKind+"List":
		r.only(m, "apiVersion", "kind", "metadata", "items")
		for _, item := range r.list(m.fields["items"]) {
			r.resource(r.resolve(item.Node, "", depth+1), depth+1)
		}
	case kind == "" && m.keys["metadata"] == nil && m.keys["spec"] == nil:
		r.note(v, "skipped a document without a kind")
	case kind == "":
		r.need(m, "kind")
	case group == apiGroup && !strings.HasPrefix(kind, "Kafka"): // all of that group's kinds begin so
		r.oneOf(m.fields["kind"], topicKind, userKind)
	case isForeign || (!isLike(topicKind) && !isLike(userKind)):
		r.note(v, "skipped a %s of %s", kind, cmp.Or(api, "no API"))
	default:
		r.oneOf(m.fields["kind"], topicKind, userKind)
		r.oneOf(r.need(m, "apiVersion"), apiGroup+"/v1", apiGroup+"/v1beta2", apiGroup+"/v1beta1", apiGroup+"/v1alpha1")
		r.only(m, "apiVersion", "kind", "metadata", "spec", "status")
		h, wanted := r.metadata(r.need(m, "metadata"))
		h.value, h.isV1 = v, api == apiGroup+"/v1"
		switch {
		case !wanted:
			r.note(v, "skipped %s, which belongs to another cluster", h.name)
		case isLike(topicKind):
			r.topic(h, r.need(m, "spec"))
		default:
			r.user(h, r.need(m, "spec"))
		}
	}
}

// head is what both kinds have.
type head struct {
	value value
	name  string
	isV1  bool
	idle  string // "paused", "unmanaged" or ""
}

func (r *reader) metadata(v value) (h head, wanted bool) {
	m := r.object(v, "name", "namespace", "labels", "annotations", "generateName", "uid", "resourceVersion", "generation", "selfLink",
		"creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "finalizers", "ownerReferences", "managedFields", "clusterName")
	h.name = r.nonEmpty(r.need(m, "name"))
	annotations := r.mapping(m.fields["annotations"]).fields
	switch {
	case strings.EqualFold(r.text(annotations["strimzi.io/managed"]), "false"):
		h.idle = "unmanaged"
	case strings.EqualFold(r.text(annotations["strimzi.io/pause-reconciliation"]), "true"):
		h.idle = "paused"
	}
	label := r.mapping(m.fields["labels"]).fields["strimzi.io/cluster"]
	switch cluster := r.text(label); {
	case cluster == "":
	case r.OnlyCluster != "" && cluster != r.OnlyCluster:
		r.otherCluster = cluster
		return h, false
	case r.cluster == "":
		r.cluster, r.clusterAt = cluster, r.place(label)
	case cluster != r.cluster:
		r.fail(label, "this resource is for the cluster %s, but that at %v is for %s; choose one with --strimzi-cluster", cluster, r.clusterAt, r.cluster)
	}
	return h, true
}

func (r *reader) topic(h head, v value) {
	spec := r.object(v, "topicName", "partitions", "replicas", "config")
	t := &Topic{Name: cmp.Or(r.nonEmpty(spec.fields["topicName"]), h.name), At: r.place(h.value), Config: map[string]string{}, configAt: map[string]Place{},
		Partitions: r.count(spec.fields["partitions"], math.MaxInt32), Replicas: r.count(spec.fields["replicas"], math.MaxInt16)}
	if t.Partitions > 0 {
		t.partitionsAt = r.place(spec.fields["partitions"])
	}
	if t.Replicas > 0 {
		t.replicasAt = r.place(spec.fields["replicas"])
	}
	configs := r.mapping(spec.fields["config"])
	for _, key := range sortedKeys(configs.fields) {
		if v := configs.fields[key]; v.Node != nil {
			t.Config[key], t.configAt[key] = r.configValue(key, v), r.place(v)
		}
	}
	switch why := kafka.CheckTopicName(t.Name); {
	case t.Name == "": // reported already
	case why != "":
		r.fail(h.value, "the topic's name is invalid: %s", why)
	case isInternal(t.Name) || h.idle != "":
		r.idleTopics[t.Name] = true
		r.note(h.value, "skipped the %s topic %s", cmp.Or(h.idle, "internal"), t.Name)
	case r.Topics[t.Name] != nil:
		r.fail(h.value, "topic %s is also at %v; remove one of them", t.Name, r.Topics[t.Name].At)
	default:
		r.Topics[t.Name] = t
	}
}

// configValue returns the text that a broker takes.
func (r *reader) configValue(key string, v value) string {
	if v.Kind == yaml.MappingNode {
		r.fail(v, "%s must be a value or a list; write a config's key in one piece, such as retention.ms", v.name)
		return ""
	}
	if v.Kind == yaml.SequenceNode {
		var items []string
		for _, item := range r.list(v) {
			items = append(items, r.text(item))
		}
		return strings.Join(items, ",")
	}
	// Kubernetes reads YAML 1.1, where a plain yes is true. Helm prints 6.048e+08 for a week.
	k := config.TopicTable.Lookup(key)
	var on bool
	var whole int64
	n, isNumber := v.number()
	switch {
	case k != nil && k.Type == config.Boolean && v.Style == 0 && v.Decode(&on) == nil:
		return strconv.FormatBool(on)
	case v.ShortTag() == "!!int" && v.Decode(&whole) == nil:
		return strconv.FormatInt(whole, 10)
	case isNumber && strings.ContainsAny(v.Value, ".eE") && (k != nil || v.ShortTag() == "!!float"):
		return strconv.FormatFloat(n, 'f', -1, 64)
	case strings.HasSuffix(key, ".ms"):
		return inMillis(v.Value)
	}
	return v.Value
}

// inMillis converts a time such as 7d, and returns any other text as it is.
func inMillis(text string) string {
	digits := strings.TrimRight(text, "smhd")
	unit := map[string]int64{"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}[text[len(digits):]]
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || unit == 0 || n < 0 || n > math.MaxInt64/unit {
		return text
	}
	return strconv.FormatInt(n*unit, 10)
}

func (r *reader) user(h head, v value) {
	spec := r.object(v, "authentication", "authorization", "quotas", "template")
	u := &User{Name: h.name, twin: tlsPrefix + h.name, At: r.place(h.value), Quotas: r.quotas(spec.fields["quotas"])}
	r.authentication(u, spec.fields["authentication"])
	authorization := r.object(spec.fields["authorization"], "type", "acls")
	r.oneOf(r.need(authorization, "type"), "simple")
	for _, rule := range r.list(r.need(authorization, "acls")) {
		u.ACLs = append(u.ACLs, r.acls(rule, h.isV1)...)
	}
	u.ACLs = sortedACLs(u.ACLs)
	secret := r.object(r.object(spec.fields["template"], "secret").fields["secret"], "metadata")
	r.object(secret.fields["metadata"], "labels", "annotations")
	switch {
	case h.name == "": // reported already
	case !isUserName(u.Name):
		r.fail(h.value, "a KafkaUser can't stand for all users; set their ACLs with highwater acls")
	case h.idle != "":
		r.idleUsers[u.Name], r.idleUsers[u.twin] = true, true
		r.note(h.value, "skipped the %s user %s", h.idle, u.Name)
	case r.Users[u.Name] != nil:
		r.fail(h.value, "user %s is also at %v; remove one of them", u.Name, r.Users[u.Name].At)
	default:
		r.Users[u.Name] = u
	}
}

func (r *reader) authentication(u *User, v value) {
	m := r.mapping(v)
	switch r.oneOf(r.need(m, "type"), "scram-sha-512", "tls", "tls-external") {
	case "scram-sha-512":
		r.only(m, "type", "password")
		u.Secret = cmp.Or(r.secret(m.fields["password"]), &Secret{u.Name, "password"})
	case "tls", "tls-external":
		r.only(m, "type", "validityDays", "renewalDays")
		u.Name, u.twin = u.twin, u.Name
	}
}

func (r *reader) secret(v value) *Secret {
	if v.Node == nil {
		return nil
	}
	if v.Kind != yaml.MappingNode {
		r.fail(v, "a password must not stand in a file; name its secret with password.valueFrom.secretKeyRef, and use --secrets")
		return nil
	}
	from := r.object(r.need(r.object(v, "valueFrom"), "valueFrom"), "secretKeyRef")
	ref := r.object(r.need(from, "secretKeyRef"), "name", "key", "optional")
	return &Secret{r.nonEmpty(r.need(ref, "name")), r.nonEmpty(r.need(ref, "key"))}
}

func (r *reader) quotas(v value) map[string]float64 {
	var known []string
	for _, q := range quotaFields {
		known = append(known, q[0])
	}
	m, quotas := r.object(v, known...), map[string]float64{}
	for _, q := range quotaFields {
		if v := m.fields[q[0]]; v.Node != nil {
			n, ok := v.number()
			if !ok || n < 0 || math.IsNaN(n) || math.IsInf(n, 0) {
				r.fail(v, "%s must be a positive number, without a unit", v.name)
			}
			quotas[q[1]] = n
		}
	}
	return quotas
}

// acls returns one ACL for each operation of a rule.
func (r *reader) acls(v value, isV1 bool) (list []ACL) {
	known := []string{"resource", "operations", "host", "type", "operation"}
	if isV1 {
		known = slices.Delete(known, 4, 5)
	}
	rule := r.object(v, known...)
	resource := r.object(r.need(rule, "resource"), "type", "name", "patternType")
	a := ACL{Type: named(r, r.need(resource, "type"), resourceNames), Host: cmp.Or(r.nonEmpty(rule.fields["host"]), "*"),
		Deny: r.oneOf(rule.fields["type"], "allow", "deny") == "deny", Prefix: r.oneOf(resource.fields["patternType"], "literal", "prefix") == "prefix"}
	if a.Type == kmsg.ACLResourceTypeCluster { // Strimzi ignores its name and its pattern
		a.Name, a.Prefix = auth.ClusterName, false
	} else if a.Type != 0 {
		a.Name = r.nonEmpty(r.need(resource, "name"))
	}
	operations := []value{rule.fields["operation"]}
	if operations[0].Node == nil {
		operations = r.list(r.need(rule, "operations"))
	} else if rule.fields["operations"].Node != nil {
		r.fail(v, "a rule can't have both operation and operations; keep only the list")
	}
	for _, op := range operations {
		a.Operation = named(r, op, operationNames)
		list = append(list, a)
	}
	return list
}
