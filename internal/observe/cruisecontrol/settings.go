package cruisecontrol

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/duration"
)

const prefix = "cruise.control.metrics."

// Settings contains the cruise.control.metrics.* keys of a broker.
type Settings struct {
	topic    topic
	create   bool
	interval time.Duration
	producer *clientconf.Config
}

// SettingsOf reads the keys and the stores that they name. It returns nil for a node that doesn't
// report. It contacts nobody.
func SettingsOf(c *config.Broker) (s *Settings, err error) {
	if !c.IsBroker || !c.ReportsToCruiseControl() {
		return nil, nil
	}
	keys := c.WithPrefix(prefix)
	get := func(key, unset string) string { return cmp.Or(strings.TrimSpace(keys[key]), unset) }
	number := func(key string, unset, least, most int64) int64 {
		n, bad := strconv.ParseInt(get(key, fmt.Sprint(unset)), 10, 64)
		if bad != nil || n < least || n > most {
			err = cmp.Or(err, fmt.Errorf("%s%s must be a number from %d to %d", prefix, key, least, most))
		}
		return n
	}
	create := strings.ToLower(get("topic.auto.create", "false"))
	s = &Settings{
		create:   create == "true",
		interval: duration.Millis(number("reporter.metrics.reporting.interval.ms", 60_000, 1, math.MaxInt32)),
		topic: topic{
			name:        get("topic", "__CruiseControlMetrics"),
			partitions:  int32(number("topic.num.partitions", -1, -1, math.MaxInt32)),
			replicas:    int16(number("topic.replication.factor", -1, -1, math.MaxInt16)),
			minISR:      number("topic.min.insync.replicas", -1, -1, math.MaxInt16),
			retentionMS: number("topic.retention.ms", (5 * time.Hour).Milliseconds(), -1, math.MaxInt64),
		},
	}
	if create != "true" && create != "false" {
		err = fmt.Errorf("%stopic.auto.create must be true or false", prefix)
	}
	if err != nil {
		return nil, err
	}
	if s.producer, err = clientconf.New(clientconf.Producer, producerProperties(c)); err == nil {
		_, err = s.options()
	}
	if err != nil {
		return nil, fmt.Errorf("%sreporter.*: %w", prefix, err)
	}
	return s, nil
}

func producerProperties(c *config.Broker) map[string]string {
	// The reader averages repeated values, so the producer needs no ID.
	p := map[string]string{"client.id": "CruiseControlMetricsReporter", "compression.type": "gzip", "linger.ms": "1000", "enable.idempotence": "false"}
	if len(c.Listeners) > 0 {
		p["bootstrap.servers"] = net.JoinHostPort(cmp.Or(c.Listeners[0].Host, "localhost"), fmt.Sprint(c.Listeners[0].Port))
	}
	maps.Copy(p, c.WithPrefix(prefix+"reporter."))
	return p
}

func (s *Settings) options() ([]kgo.Opt, error) {
	size := 800_000 // the reporter's default
	if s.producer.Given("batch.size") {
		size = int(s.producer.Int("batch.size"))
	}
	return s.producer.ProducerOptions(size)
}
