package rulefile

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/observe/jolokia"
)

// Samples is the result of one scrape. It stays valid while its Mapper works on the next one.
type Samples struct {
	version  Version
	families map[string][]sample
}

type sample struct {
	of    *result
	value float64
}

func (s *Samples) add(r *result, value any) {
	if r.series == nil {
		return
	}
	v, ok := number(value)
	if r.series.value != nil {
		v, ok = *r.series.value, true
	}
	name := r.series.family.Value().name
	if ok {
		s.families[name] = append(s.families[name], sample{r, v * r.series.rule.factor})
	}
}

var helpEscaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`)

// Write writes the families that are wanted in Prometheus' text format.
func (s *Samples) Write(to io.Writer, wanted func(name string) bool) error {
	out := bufio.NewWriter(to) // Flush returns its errors
	for _, name := range slices.Sorted(maps.Keys(s.families)) {
		all := s.families[name]
		h := all[0].of.series.family.Value()
		if s.version == V1 && slices.ContainsFunc(all, func(o sample) bool { return o.of.series.family.Value().kind != h.kind }) {
			h.kind = untyped
		}
		if h.kind == counter {
			h.name = strings.TrimSuffix(name, "_total") + "_total"
		}
		if !wanted(name) && !wanted(h.name) {
			continue
		}
		// Version 0 keeps the first of equal series, and adds _total only in the comments.
		// Version 1 tells them apart by a label.
		first := distinct(all)
		if s.version == V0 {
			all = first
		} else {
			name = h.name
		}
		_, _ = fmt.Fprintf(out, "# HELP %s %s\n# TYPE %[1]s %[3]s\n", h.name, helpEscaper.Replace(h.help), h.kind)
		for _, o := range all {
			_, _ = out.Write(o.appendTo(out.AvailableBuffer(), name, len(first) < len(all)))
		}
	}
	return out.Flush()
}

// distinct returns the first sample for each set of labels.
func distinct(all []sample) []sample {
	seen, first := make(map[string]struct{}, len(all)), make([]sample, 0, len(all))
	for _, o := range all {
		seen[o.of.series.labels] = struct{}{}
		if len(seen) > len(first) {
			first = append(first, o)
		}
	}
	return first
}

func (o sample) appendTo(b []byte, name string, withSource bool) []byte {
	labels := o.of.series.labels
	if withSource {
		bean, _ := jolokia.ParseName(o.of.bean) // the Mapper has parsed it before
		from := matchName(bean) + o.of.series.rule.attribute(o.of.attribute)
		labels = strings.TrimSuffix(`_objectname="`+labelEscaper.Replace(from)+`",`+labels, ",")
	}
	b = append(b, name...)
	if labels != "" {
		b = append(append(append(b, '{'), labels...), '}')
	}
	// Scripts search for Java's form of a number, such as 1.0.
	switch b = append(b, ' '); {
	case math.Abs(o.value) < 1e7 && o.value == math.Trunc(o.value):
		b = append(strconv.AppendInt(b, int64(o.value), 10), ".0"...)
	case math.IsInf(o.value, 0):
		b = strconv.AppendFloat(b, o.value, 'f', -1, 64)
	default:
		b = append(b, java.FormatDouble(o.value)...)
	}
	return append(b, '\n')
}
