package remote

import (
	"bytes"
	"testing"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/tiered"
)

func TestCheckReadable(t *testing.T) {
	f := func(readable bool, change func(*tiered.Segment, *tiered.Upload)) {
		t.Helper()
		store, p := newSegment(t, 5, scanBytes/2)
		u := tiered.Upload{Log: bytes.NewReader(store.log)}
		u.Parts[tiered.EpochHistory], u.Parts[tiered.ProducerSnapshot] = logfile.EncodeEpochs(toFile(p.Epochs)), logfile.EncodeSnapshot(nil)
		p.Partition.Topic = "t"
		change(p.Segment, &u)
		if err := checkReadable(t.Context(), p.Segment, u); (err == nil) != readable {
			t.Errorf("got %v", err)
		}
	}
	f(true, func(s *tiered.Segment, _ *tiered.Upload) { s.Epochs[0].Epoch++ })
	f(false, func(s *tiered.Segment, _ *tiered.Upload) { s.Last-- })
	f(false, func(s *tiered.Segment, _ *tiered.Upload) { s.Size++ })
	f(false, func(s *tiered.Segment, _ *tiered.Upload) { s.Epochs = nil })
	for _, part := range []tiered.Part{tiered.EpochHistory, tiered.ProducerSnapshot, tiered.TransactionIndex} {
		f(false, func(_ *tiered.Segment, u *tiered.Upload) { u.Parts[part] = bytes.Repeat([]byte{'x'}, 34) })
	}
}
