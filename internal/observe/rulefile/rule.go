package rulefile

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unique"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/observe/jolokia"
)

// ruleText is a rule as the file has it.
type ruleText struct {
	Pattern, Name     *string
	Value, Help, Type string
	Labels            map[string]string
	Factor            string `yaml:"valueFactor"`
	SnakeCase         bool   `yaml:"attrNameSnakeCase"`
	Cache             bool   // the pattern sees <cache> instead of the value
}

type rule struct {
	ruleText
	outline
	pattern *Pattern
	labels  []string // the keys of Labels, sorted
	factor  float64
}

func newRule(text ruleText) (_ *rule, err error) {
	r := &rule{ruleText: text, labels: slices.Sorted(maps.Keys(text.Labels))}
	var ok bool
	switch r.factor, ok = java.ParseDouble(cmp.Or(r.Factor, "1")); {
	case !ok:
		return nil, errors.New("valueFactor is not a number")
	case r.Name == nil && (r.Labels != nil || r.Help != ""):
		return nil, errors.New("labels and help need a name")
	case r.Name != nil && r.Pattern == nil:
		return nil, errors.New("a name needs a pattern")
	}
	pattern := ":" // every text has one
	if r.Pattern != nil && (r.Name != nil || *r.Pattern != ".*") {
		pattern = *r.Pattern
	}
	r.outline = outlineOf(pattern)
	if strings.Contains(strings.Join(r.templates(), " "), "$0") {
		r.blind = false // that group is the whole text
	}
	r.pattern, err = Compile(".*(?:" + pattern + ").*")
	return r, err
}

// templates returns the texts that may refer to groups.
func (r *rule) templates() []string {
	all := []string{r.Value, r.Help}
	if r.Name != nil {
		all = append(all, *r.Name)
	}
	for _, key := range r.labels {
		all = append(all, key, r.Labels[key])
	}
	return all
}

func (r *rule) checkReferences() error {
	for _, template := range r.templates() {
		if _, err := r.pattern.expand(template, make([]string, r.pattern.groups)); err != nil {
			return err
		}
	}
	return nil
}

// series is the result of a rule for an attribute.
type series struct {
	rule   *rule
	family unique.Handle[header]
	labels string   // encoded, without braces
	value  *float64 // replaces the attribute's
}

type header struct{ name, kind, help string }

const counter, gauge, untyped = "counter", "gauge", "untyped"

// attribute returns an attribute's name as the rule sees it.
func (r *rule) attribute(name string) string {
	if !r.SnakeCase {
		return name
	}
	var out strings.Builder
	previous := '_'
	for _, c := range name {
		if unicode.IsUpper(c) && !unicode.IsUpper(previous) && previous != '_' {
			out.WriteByte('_')
		}
		out.WriteRune(unicode.ToLower(c))
		previous = c
	}
	return out.String()
}

// apply returns the series for an attribute that a rule has matched, or nil if there is none.
func (f *File) apply(r *rule, groups []string, bean jolokia.Name, attribute string) (_ *series, err error) {
	expand := func(template string) string {
		text, failure := r.pattern.expand(template, groups)
		err = cmp.Or(err, failure)
		return text
	}
	s := &series{rule: r}
	if r.Value != "" {
		value, ok := java.ParseDouble(strings.TrimSpace(expand(r.Value)))
		if !ok {
			return nil, err
		}
		s.value = &value
	}
	var name string
	var labels [][2]string
	help := bean.Domain()
	for key, value := range bean.Properties() {
		if key == "type" || key == "name" {
			help += " " + value
		}
		switch {
		case r.Name != nil:
		case name == "":
			name = bean.Domain() + "_" + value + "_" + r.attribute(attribute)
		default:
			labels = append(labels, [2]string{key, value})
		}
	}
	if r.Name != nil {
		name = expand(*r.Name)
	}
	for _, key := range r.labels {
		labels = append(labels, [2]string{expand(key), expand(r.Labels[key])})
	}
	help = cmp.Or(expand(r.Help), help+" "+attribute)
	if name == "" || err != nil {
		return nil, err
	}
	s.family, s.labels = unique.Make(f.header(name, r.Type, help)), f.encode(labels)
	return s, nil
}

func (f *File) header(name, typ, help string) header {
	h := header{safeName(name, f.LowerNames), untyped, help}
	switch {
	case typ == "COUNTER", f.version == V1 && f.InferCounters && strings.HasSuffix(h.name, "_total"):
		h.kind = counter
	case typ == "GAUGE":
		h.kind = gauge
	}
	if f.version == V1 {
		h.name = WithoutSuffixes(h.name)
	}
	return h
}

// WithoutSuffixes removes the suffixes that version 1 of Prometheus' library for Java reserves.
func WithoutSuffixes(name string) string {
	i := strings.LastIndexByte(name, '_')
	switch {
	case i < 0 || !slices.Contains([]string{"total", "created", "bucket", "info"}, name[i+1:]):
		return name
	case i == 0:
		return name[1:]
	}
	return WithoutSuffixes(name[:i])
}

// safeName replaces each run of underscores and unusual characters by one underscore.
func safeName(name string, lower bool) string {
	out := make([]byte, 0, len(name)+1)
	for i, c := range name {
		switch {
		case i == 0 && isDigit(c):
			out = append(out, '_', byte(c))
		case c == ':' || isDigit(c) || (c <= unicode.MaxASCII && unicode.IsLetter(c)):
			out = append(out, byte(c))
		case i == 0 || out[len(out)-1] != '_':
			out = append(out, '_')
		}
	}
	if lower {
		return strings.ToLower(string(out))
	}
	return string(out)
}

func isDigit(c rune) bool { return '0' <= c && c <= '9' }

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// encode sorts and encodes labels. Prometheus would refuse the whole scrape for a name that is
// repeated or has a colon, so there are none.
func (f *File) encode(labels [][2]string) string {
	labels = slices.DeleteFunc(labels, func(l [2]string) bool { return l[0] == "" || l[1] == "" })
	for i := range labels {
		labels[i][0] = safeName(strings.ReplaceAll(labels[i][0], ":", "_"), f.LowerLabels)
	}
	slices.SortStableFunc(labels, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	var parts []string
	for _, l := range slices.CompactFunc(labels, func(a, b [2]string) bool { return a[0] == b[0] }) {
		parts = append(parts, l[0]+`="`+labelEscaper.Replace(l[1])+`"`)
	}
	return strings.Join(parts, ",")
}
