package tiered

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// recorded returns the values in each partition of a catalogue that Kafka has written.
func recorded(t testing.TB) (values [5][][]byte) {
	for _, name := range []string{"tiered-local-4.4", "tiered-aiven-4.3"} {
		files := fixture.Archive(t, name)
		for n := range values {
			file := files[fmt.Sprintf("1/data/__remote_log_metadata-%d/%020d.log", n, 0)]
			for b, rest, _ := record.Next(file); b != nil; b, rest, _ = record.Next(rest) {
				for r := range b.All() {
					values[n] = append(values[n], slices.Clone(r.Value))
				}
			}
		}
	}
	return values
}

func TestKafkasRecords(t *testing.T) {
	states := map[State]bool{}
	for n, values := range recorded(t) {
		for _, value := range values {
			r, err := Decode(value)
			again, _ := Encode(&r.Segment)
			states[r.State] = true
			if err != nil || !bytes.Equal(again, value) || CatalogPartition(r.Partition, 5) != int32(n) {
				t.Fatalf("partition %d: %+v: %v\n%x\n%x", n, r, err, value, again)
			}
			for size := range len(value) {
				if _, err := Decode(value[:size]); err == nil {
					t.Fatalf("%d bytes of %x are valid", size, value)
				}
			}
		}
	}
	if len(states) != 4 {
		t.Errorf("the recordings have only the states %v", states)
	}
}

func TestImpossibleSegments(t *testing.T) {
	for i, change := range []func(*Segment){
		func(s *Segment) { s.Partition.Topic = "../t" },
		func(s *Segment) { s.Last = -1 },
		func(s *Segment) { s.Size = -1 },
		func(s *Segment) { s.Epochs = nil },
		func(s *Segment) { s.Epochs = []Epoch{{1, 5}, {2, 0}} },
		func(s *Segment) { s.State = 4 },
	} {
		s := Segment{Partition: Partition{Topic: "t"}, Epochs: []Epoch{{}}}
		change(&s)
		value, _ := Encode(&s)
		if _, err := Decode(value); err == nil {
			t.Errorf("change %d is accepted", i)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(recorded(f)[2][0])
	f.Fuzz(func(t *testing.T, value []byte) {
		if r, err := Decode(value); err == nil {
			var c Catalog
			c.Apply(r)
			r.State = CopyFinished
			c.Apply(r)
			if end := NewView(c.List(r.Partition), History{r.Epochs, math.MaxInt64}).Covered(r.Start); end < r.Start || end > r.Last+1 {
				t.Errorf("%+v covers up to %d", r, end)
			}
		}
	})
}
