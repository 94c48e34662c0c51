// Package recordtest builds batches for the tests of packages that store or serve them.
package recordtest

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// Batch returns a batch with one record per value, without keys. The first record has the timestamp
// ms, and each subsequent one is a millisecond later.
func Batch(t testing.TB, o record.BatchOptions, ms int64, values ...string) record.Batch {
	t.Helper()
	b := record.NewBuilder(o)
	for i, v := range values {
		b.Append(ms+int64(i), nil, []byte(v))
	}
	out, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Plain returns the options of a batch without a producer.
func Plain() record.BatchOptions { return record.DefaultBatchOptions(0) }

// Sequenced returns the options of a batch from an idempotent producer with epoch 0.
func Sequenced(id kafka.ProducerID, sequence int32) record.BatchOptions {
	o := record.DefaultBatchOptions(0)
	o.ProducerID, o.ProducerEpoch, o.BaseSequence = id, 0, sequence
	return o
}

// Validate returns a validated batch, ready to be appended to a log. The caller must release it.
func Validate(t testing.TB, batch []byte, o record.Options) *record.Validated {
	t.Helper()
	v, err := record.Validate(batch, &o)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// Messages returns a batch in the format of magic 0 or 1.
func Messages(t testing.TB, magic int8, b record.Batch) []byte {
	t.Helper()
	d := record.DownConverter{Magic: magic}
	if all, err := d.Add(b, 1<<30); !all {
		t.Fatalf("convert to magic %d: %v", magic, err)
	}
	return d.Bytes
}
