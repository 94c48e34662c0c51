package observe

// With the profile mbeans, a Writer passes the samples of Kafka's MBeans to package jolokia, and
// drops all others. So both formats come from one list of metrics.

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/observe/jolokia"
)

func newAgent(metrics func(context.Context, *Writer)) *jolokia.Agent {
	return &jolokia.Agent{Started: started, Collect: func(ctx context.Context, b *jolokia.Beans) {
		metrics(ctx, &Writer{profile: mbeans, beans: b})
	}}
}

// OnlyBeans reports whether the Writer drops all metrics that are not Kafka's MBeans or those of
// Process. The caller can then save the work for them.
func (w *Writer) OnlyBeans() bool { return w.profile == mbeans || w.forAgent }

// beanSink is a *jolokia.Beans or a *jolokia.Stream.
type beanSink interface {
	Wants(domain, typ, name string) bool
	Add(name, attribute string, value any)
	AddMeter(name string, count int64, events string, unit time.Duration)
}

// Identity writes the version of Kafka that the node stands for, and its cluster. Koperator reads
// the version. The profiles have no series for these MBeans.
func (w *Writer) Identity(server Beans, id kafka.BrokerID, clusterID string) {
	if !w.OnlyBeans() {
		return
	}
	server.Text("ClusterId", clusterID)
	b := w.Beans("kafka.server", "app-info")
	b.Text("version", kafka.Release)
	b.Gauge("start-time-ms").Int(started.UnixMilli())
	if w.profile == mbeans {
		labels := []Labels{w.Label("id", strconv.Itoa(int(id)))}
		addSample(b.beanFamily("Version", gauge), kafka.Release, labels)
		b.Gauge("StartTimeMs").Int(started.UnixMilli(), labels...)
	}
}

// beanFamily stands for the MBeans of a Family. A nil *beanFamily drops its samples.
type beanFamily struct {
	to        beanSink
	prefix    string // the MBeans' name without the labels
	attribute string
	events    string // what a meter counts; "" for others
	unit      time.Duration
}

// Kafka has two libraries for metrics. One makes an MBean for each name, and the other an
// attribute. The types of the second are in lower case, except for these.
var quotaTypes = []string{"Produce", "Fetch", "Request", "ControllerMutation", "LeaderReplication", "FollowerReplication"}

func (b Beans) beanFamily(name string, k kind) *beanFamily {
	f := &beanFamily{to: b.w.beans, prefix: b.domain + ":type=" + b.typ, attribute: name}
	if unicode.IsLower(rune(b.typ[0])) || slices.Contains(quotaTypes, b.typ) {
		name = ""
	} else {
		f.prefix, f.attribute = f.prefix+",name="+name, "Value"
		if k == counter {
			f.events, f.unit = meterUnits(name)
		}
	}
	if !f.to.Wants(b.domain, b.typ, name) {
		return nil
	}
	return f
}

// meterUnits returns the attributes EventType and RateUnit of one of Kafka's meters.
func meterUnits(name string) (events string, unit time.Duration) {
	for _, u := range [][2]string{
		{"Bytes", "bytes"}, {"MessagesIn", "messages"}, {"Shrinks", "shrinks"}, {"Expands", "expands"}, {"Updates", "failedUpdates"},
		{"Election", "elections"}, {"Evictions", "evictions"}, {"Acknowledgements", "records"}, {"Failure", "failures"}, {"cleaner-io", "bytes"},
	} {
		if strings.Contains(name, u[0]) {
			return u[1], time.Second
		}
	}
	switch {
	case strings.HasSuffix(name, "IdlePercent"):
		return "percent", time.Nanosecond
	case strings.HasSuffix(name, "BlockedPercent"):
		return "blocked time", time.Nanosecond
	}
	return "requests", time.Second
}

// beanLabel returns a property of an MBean's name. Kafka leaves out those with an empty value.
func beanLabel(name, value string) Labels {
	if value == "" {
		return ""
	}
	return Labels(strings.ReplaceAll(name, "_", "-") + "=" + jolokia.Quote(value))
}

func (f *beanFamily) name(labels []Labels) string {
	name := f.prefix
	for _, l := range labels {
		if l != "" {
			name += "," + string(l)
		}
	}
	return name
}

func addSample[T int64 | float64 | string](f *beanFamily, value T, labels []Labels) {
	if f == nil {
		return
	}
	if count, ok := any(value).(int64); ok && f.events != "" {
		f.to.AddMeter(f.name(labels), count, f.events, f.unit)
	} else {
		f.to.Add(f.name(labels), f.attribute, value)
	}
}

func (f *beanFamily) addTimes(count int64, recent distribution, labels []Labels) {
	if f == nil {
		return
	}
	name := f.name(labels)
	mean, deviation := recent.Moments()
	if f.events == "" {
		f.to.Add(name, "Count", count)
	} else {
		f.to.AddMeter(name, count, f.events, f.unit)
		f.to.Add(name, "LatencyUnit", "MILLISECONDS")
	}
	f.to.Add(name, "Min", recent.Quantile(0))
	f.to.Add(name, "Max", recent.Quantile(1))
	f.to.Add(name, "Mean", mean)
	f.to.Add(name, "StdDev", deviation)
	for _, q := range quantiles {
		f.to.Add(name, strings.TrimPrefix(q.label, "0.")+"thPercentile", recent.Quantile(q.q))
	}
}
