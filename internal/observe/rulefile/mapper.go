package rulefile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/observe/jolokia"
)

// Mapper applies a File to the MBeans of one scrape after another. It is not for concurrent use.
type Mapper struct {
	file    *File
	results map[source]*result // of the attributes in the last scrape
	scrapes int
	slow    map[*rule]bool // the rules that have run out of time in this scrape
}

type source struct{ bean, attribute string }

// result is what the rules have made of an attribute. Only seen changes.
type result struct {
	source
	series    *series // nil if there is none
	value     any     // that the rules saw
	anyNumber bool    // every finite number has this result
	seen      int     // in this scrape
}

// NewMapper returns a Mapper.
func NewMapper(f *File) *Mapper {
	return &Mapper{file: f, results: map[source]*result{}, slow: map[*rule]bool{}}
}

// Map returns the samples for the attributes that collect adds. An error means that some are
// missing, because a rule has failed or the context is done. The next call continues the work.
func (m *Mapper) Map(ctx context.Context, collect func(add jolokia.AddFunc)) (_ *Samples, failure error) {
	m.scrapes++
	clear(m.slow)
	samples, seen := &Samples{version: m.file.version, families: map[string][]sample{}}, 0
	collect(func(bean, attribute string, value any) {
		from := source{bean, attribute}
		r := m.results[from]
		if r == nil || !r.holdsFor(value) {
			var err error
			if r, err = m.match(ctx, from, value); err != nil {
				failure = cmp.Or(failure, err)
				return
			}
			m.results[from] = r
		}
		r.seen = m.scrapes
		seen++
		samples.add(r, value)
	})
	if seen < len(m.results) {
		maps.DeleteFunc(m.results, func(_ source, r *result) bool { return r.seen != m.scrapes })
	}
	return samples, failure
}

func (r *result) holdsFor(value any) bool {
	return (r.anyNumber && finite(value)) || r.value == value || (!finite(value) && format(r.value) == format(value))
}

func (m *Mapper) match(ctx context.Context, from source, value any) (*result, error) {
	bean, err := jolokia.ParseName(from.bean)
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	res := &result{source: from, value: value, anyNumber: finite(value)}
	if !m.file.selects(bean, from.attribute) {
		return res, nil
	}
	start, shown := matchName(bean), format(value)
	var text string
	for i, r := range m.file.rules {
		if before := m.file.rules[max(i-1, 0)]; i == 0 || r.Cache != before.Cache || r.SnakeCase != before.SnakeCase {
			text = start + r.attribute(from.attribute) + ": "
			if r.Cache {
				text += "<cache>"
			} else {
				text += shown
			}
		}
		if !r.fits(text) {
			continue
		}
		if m.slow[r] { // a later rule must not take the attribute, and give it another name
			return nil, ErrSlow
		}
		res.anyNumber = res.anyNumber && (r.blind || r.Cache)
		groups, err := r.pattern.Match(text)
		if groups != nil {
			res.series, err = m.file.apply(r, groups, bean, from.attribute)
		}
		if err != nil {
			m.slow[r] = errors.Is(err, ErrSlow)
			return nil, fmt.Errorf("rule %d: %w", i+1, err)
		}
		if groups != nil {
			break
		}
	}
	return res, nil
}

// matchName returns an MBean's name as patterns see it.
func matchName(bean jolokia.Name) string {
	var properties []string
	for key, value := range bean.Properties() {
		properties = append(properties, key+"="+value)
	}
	return bean.Domain() + "<" + strings.Join(properties, ", ") + "><>"
}

func number(value any) (f float64, ok bool) {
	if n, ok := value.(int64); ok {
		return float64(n), true
	}
	f, ok = value.(float64)
	return f, ok
}

func finite(value any) bool {
	f, ok := number(value)
	return ok && !math.IsNaN(f) && !math.IsInf(f, 0)
}

func format(value any) string {
	if f, ok := value.(float64); ok {
		return java.FormatDouble(f)
	}
	return fmt.Sprint(value)
}
