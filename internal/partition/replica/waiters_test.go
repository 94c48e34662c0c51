package replica

import (
	"testing"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// Only an Ack with FailFast stops waiting when the ISR becomes too small.
func TestFailFast(t *testing.T) {
	w := newWorld(t)
	w.config.MinISR = 2
	r := w.led(2)
	patient := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
	o := r.Log().Config().Validation(r.Partition(), record.Client, t0)
	v, err := record.Validate(batch(t, 1, t0.UnixMilli(), -1, 0), &o)
	if err != nil {
		t.Fatal(err)
	}
	defer v.Release()
	var acks Acks
	acks.Reset(1, func() {})
	ack := acks.Add()
	ack.FailFast = true
	if _, err := r.Append(t0, v, AppendOptions{Acks: -1, Origin: record.Client, Since: -1}, ack); err != nil || acks.Seal() {
		t.Fatalf("the append didn't wait: %v", err)
	}
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self} }))
	wantState(t, "without FailFast", patient, "open")
	_, err = ack.Result()
	wantErr(t, "with FailFast", err, kerr.NotEnoughReplicasAfterAppend)
}
