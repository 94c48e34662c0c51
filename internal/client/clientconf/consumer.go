package clientconf

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ConsumerOptions returns franz-go options with which a consumer behaves like the Java client with
// the same properties. They don't include topics or a group.
func (c *Config) ConsumerOptions() ([]kgo.Opt, error) {
	opts, err := c.Options(nil)
	if err != nil {
		return nil, err
	}
	maxBytes := min(max(c.Int("fetch.max.bytes"), 1), 1<<30)
	perPartition := min(max(c.Int("max.partition.fetch.bytes"), 1), 1<<30)
	opts = append(opts,
		kgo.FetchMinBytes(int32(max(c.Int("fetch.min.bytes"), 1))),
		kgo.FetchMaxWait(max(c.Duration("fetch.max.wait.ms"), 10*time.Millisecond)),
		kgo.FetchMaxBytes(int32(maxBytes)),
		kgo.FetchMaxPartitionBytes(int32(perPartition)),
		kgo.BrokerMaxReadBytes(int32(min(max(maxBytes, perPartition)+100<<20, 1<<30))),
	)
	if c.Get("isolation.level") == "read_committed" {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if !c.Bool("check.crcs") {
		opts = append(opts, kgo.DisableFetchCRCValidation())
	}
	if rack := c.Get("client.rack"); rack != "" {
		opts = append(opts, kgo.Rack(rack))
	}
	return opts, nil
}

// Start returns the offset at which a group starts in a partition without a committed offset.
func (c *Config) Start() kgo.Offset {
	if strings.EqualFold(c.Get("auto.offset.reset"), "none") && c.Get("group.id") != "" {
		return kgo.NewOffset().AtCommitted() // NoResetOffset would start at the end
	}
	return c.Reset()
}

// Reset returns the offset at which a consumer continues according to auto.offset.reset.
func (c *Config) Reset() kgo.Offset {
	switch at := c.ResetTime(); {
	case strings.EqualFold(c.Get("auto.offset.reset"), "none"):
		return kgo.NoResetOffset()
	case at == earliest:
		return kgo.NewOffset().AtStart()
	case at == latest:
		return kgo.NewOffset().AtEnd()
	default:
		return kgo.NewOffset().AfterMilli(at)
	}
}

// The timestamps that stand for the ends of a log in ListOffsets.
const (
	latest   = -1
	earliest = -2
)

// ResetTime returns the timestamp for ListOffsets that corresponds to auto.offset.reset. It treats
// none like earliest.
func (c *Config) ResetTime() int64 {
	s := strings.ToLower(c.Get("auto.offset.reset"))
	if d, ok := isoDuration(strings.TrimPrefix(s, "by_duration:")); ok {
		return max(time.Now().Add(-d).UnixMilli(), 0)
	}
	if s == "earliest" || s == "none" {
		return earliest
	}
	return latest
}

// CheckGroupProtocol returns an error if a property was set that doesn't apply to the group
// protocol.
func (c *Config) CheckGroupProtocol() error {
	share := []string{"share.acknowledgement.mode", "share.acquire.mode"}
	protocol, foreign := "CLASSIC", append([]string{"group.remote.assignor"}, share...)
	if strings.EqualFold(c.Get("group.protocol"), "consumer") {
		protocol, foreign = "CONSUMER", append([]string{"partition.assignment.strategy", "heartbeat.interval.ms", "session.timeout.ms"}, share...)
	}
	foreign = slices.DeleteFunc(foreign, func(key string) bool { return !c.Given(key) || c.Get(key) == "" })
	if len(foreign) == 0 {
		return nil
	}
	return configError("%s cannot be set when group.protocol=%s", strings.Join(foreign, ", "), protocol)
}
