package jolokia

import (
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/java"
)

// Beans receives the current values for one HTTP request.
type Beans struct {
	wanted []Name
	byName map[string]*bean // by canonical name
}

type bean struct {
	name       Name
	attributes map[string]any // an int64, a double or a string
	// For a meter, unit is the time to which its rates refer, and counted is when Count was read.
	unit    time.Duration
	counted time.Time
}

// double is written like Java's, so that 1.0 stays different from 1. JSON has no NaN.
type double float64

func (d double) MarshalJSON() ([]byte, error) {
	if f := float64(d); !math.IsNaN(f) && !math.IsInf(f, 0) {
		return []byte(java.FormatDouble(f)), nil
	}
	return []byte("null"), nil
}

// Wants reports whether the request may concern MBeans with this domain, type and name. Others need
// not be added. name is "" for MBeans that have no such property.
func (b *Beans) Wants(domain, typ, name string) bool {
	return slices.ContainsFunc(b.wanted, func(n Name) bool {
		return glob(n.domain, domain) && n.allows("type", typ) && (name == "" || n.allows("name", name))
	})
}

// Add adds an attribute to an MBean. The value is an int64, a float64 or a string.
func (b *Beans) Add(name, attribute string, value any) {
	if f, ok := value.(float64); ok {
		value = double(f)
	}
	b.bean(name).attributes[attribute] = value
}

// AddMeter adds an MBean with a count of events. It also gets their rates per unit of time, which
// is a second or a nanosecond.
func (b *Beans) AddMeter(name string, count int64, events string, unit time.Duration) {
	m := b.bean(name)
	m.unit, m.counted = unit, time.Now()
	m.attributes["Count"], m.attributes["EventType"], m.attributes["RateUnit"] = count, events, unitName(unit)
}

func unitName(unit time.Duration) string {
	if unit == time.Nanosecond {
		return "NANOSECONDS"
	}
	return "SECONDS"
}

func (b *Beans) bean(text string) *bean {
	name, err := ParseName(text)
	invariant.Check(err == nil, "MBean %s: %v", text, err)
	key := name.text(true)
	if b.byName[key] == nil {
		b.byName[key] = &bean{name: name, attributes: make(map[string]any)}
	}
	return b.byName[key]
}
