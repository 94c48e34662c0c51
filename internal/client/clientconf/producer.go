package clientconf

import (
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/duration"
)

// ConnectionOptions returns the options for a client that sends its own ProduceRequests.
func (c *Config) ConnectionOptions() ([]kgo.Opt, error) {
	opts, err := c.Options(nil)
	if err != nil {
		return nil, err
	}
	request := min(max(c.Int("max.request.size"), 512)+1<<16, 1<<30)
	opts = append(opts,
		kgo.AllowAutoTopicCreation(),
		kgo.DisableIdempotentWrite(), // franz-go's own idempotence would conflict with acks=0 and acks=1
		kgo.BrokerMaxWriteBytes(int32(max(request, 100<<20))),
	)
	return append(opts, c.acks()), nil
}

func (c *Config) acks() kgo.Opt {
	switch c.Get("acks") {
	case "0":
		return kgo.RequiredAcks(kgo.NoAck())
	case "1":
		return kgo.RequiredAcks(kgo.LeaderAck())
	}
	return kgo.RequiredAcks(kgo.AllISRAcks())
}

// DeliveryTimeout returns delivery.timeout.ms, which must be at least linger.ms +
// request.timeout.ms. If a smaller value was set explicitly, it returns an error. If the default is
// too small, it returns that sum.
func (c *Config) DeliveryTimeout() (time.Duration, error) {
	d, least := c.Duration("delivery.timeout.ms"), duration.Sum(c.Duration("linger.ms"), c.Duration("request.timeout.ms"))
	if d < least && c.Given("delivery.timeout.ms") {
		return 0, configError("delivery.timeout.ms should be equal to or larger than linger.ms + request.timeout.ms")
	}
	return max(d, least), nil
}

// ProducerOptions returns the options for franz-go's own producer. largest is the maximum batch
// size in bytes; the largest record must fit in it.
func (c *Config) ProducerOptions(largest int) ([]kgo.Opt, error) {
	idempotent, err := c.Idempotent()
	if err != nil {
		return nil, err
	}
	opts, err := c.Options(nil)
	if err != nil {
		return nil, err
	}
	delivery, err := c.DeliveryTimeout()
	if err != nil {
		return nil, err
	}
	size := min(max(c.Int("max.request.size"), 512), 1<<30)
	limit := min(max(int64(largest), 512), 1<<30)
	codec, err := c.Compression()
	if err != nil {
		return nil, err
	}
	opts = append(opts,
		kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchCompression(codec),
		kgo.ProducerBatchMaxBytes(int32(limit)),
		kgo.BrokerMaxWriteBytes(int32(min(max(size, limit)+1<<16, 1<<30))),
		kgo.ProducerLinger(min(c.Duration("linger.ms"), time.Minute)),
		kgo.MaxBufferedRecords(math.MaxInt32),
		kgo.MaxBufferedBytes(int(max(c.Int("buffer.memory"), 1))),
		kgo.ProduceRequestTimeout(max(c.Duration("request.timeout.ms"), 100*time.Millisecond)),
		kgo.RecordDeliveryTimeout(max(delivery, time.Second)),
		kgo.RecordPartitioner(c.Partitioner()),
		c.acks(),
	)
	if n := c.Int("retries"); n < math.MaxInt32 {
		opts = append(opts, kgo.RecordRetries(int(n)+1))
	}
	if !idempotent {
		opts = append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(int(max(c.Int("max.in.flight.requests.per.connection"), 1))))
	}
	if id := c.Get("transactional.id"); id != "" {
		opts = append(opts, kgo.TransactionalID(id), kgo.TransactionTimeout(c.Duration("transaction.timeout.ms")))
	} else if idempotent {
		// Without this, franz-go would retry a record forever if its request got no response.
		opts = append(opts, kgo.AllowIdempotentProduceCancellation())
	}
	return opts, nil
}

// Idempotent returns the effective value of enable.idempotence. As in Kafka, it defaults to true
// unless other properties are incompatible with it. If it was enabled explicitly, such properties
// are an error.
func (c *Config) Idempotent() (bool, error) {
	acks, retries, inflight := c.Get("acks"), c.Int("retries"), c.Int("max.in.flight.requests.per.connection")
	explicit := c.Given("enable.idempotence")
	if explicit && !c.Bool("enable.idempotence") {
		if c.Get("transactional.id") != "" {
			return false, configError("Cannot set a transactional.id without also enabling idempotence.")
		}
		return false, nil
	}
	explicit = explicit || c.Get("transactional.id") != ""
	switch {
	case acks != "all" && acks != "-1":
		if explicit {
			return false, configError("Must set acks to all in order to use the idempotent producer. Otherwise we cannot guarantee idempotence.")
		}
		return false, nil
	case retries == 0:
		if explicit {
			return false, configError("Must set retries to non-zero when using the idempotent producer.")
		}
		return false, nil
	case inflight > 5:
		if explicit {
			return false, configError("Must set max.in.flight.requests.per.connection to at most 5 to use the idempotent producer.")
		}
		return false, nil
	}
	return true, nil
}

// Compression returns the codec and level of a producer.
func (c *Config) Compression() (kgo.CompressionCodec, error) {
	kind := c.Get("compression.type")
	level := func(codec kgo.CompressionCodec, unset string) kgo.CompressionCodec {
		if v := c.Get("compression." + kind + ".level"); v != unset && v != "" {
			return codec.WithLevel(int(c.Int("compression." + kind + ".level")))
		}
		return codec
	}
	switch kind {
	case "none":
		return kgo.NoCompression(), nil
	case "gzip":
		return level(kgo.GzipCompression(), "-1"), nil
	case "snappy":
		return kgo.SnappyCompression(), nil
	case "lz4":
		// 9 is Kafka's default, for which Kafka uses the fast compressor.
		return level(kgo.Lz4Compression(), "9"), nil
	case "zstd":
		return level(kgo.ZstdCompression(), "3"), nil
	}
	return kgo.CompressionCodec{}, configError("Unknown compression name: %s", kind)
}

// Partitioner returns a partitioner that works like the Java client's. It hashes keys with murmur2.
// Records without a key stick to one partition for batch.size bytes and then switch to another one,
// preferably one with a short queue.
func (c *Config) Partitioner() kgo.Partitioner {
	if strings.HasSuffix(c.Get("partitioner.class"), ".RoundRobinPartitioner") {
		return kgo.RoundRobinPartitioner()
	}
	return kgo.UniformBytesPartitioner(int(max(c.Int("batch.size"), 1)), !c.Given("partitioner.adaptive.partitioning.enable") || c.Bool("partitioner.adaptive.partitioning.enable"), !c.Bool("partitioner.ignore.keys"), nil)
}
