package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// conversionLog notes the turns and the warnings of a connection.
type conversionLog struct {
	turns  []rpc.RecordSize
	warned string
}

func (l *conversionLog) Convert(_ admission.Class, size rpc.RecordSize, work func()) {
	l.turns = append(l.turns, size)
	work()
}

func (l *conversionLog) expect(t *testing.T, large, refused bool) {
	t.Helper()
	if slices.Contains(l.turns, rpc.LargeRecords) != large || strings.Contains(l.warned, "memory") != refused {
		t.Errorf("turns %v, warning %q", l.turns, l.warned)
	}
}

// withLittleMemory returns a broker that unpacks 10,000 bytes in a usual turn, and 100,000 at most.
func withLittleMemory(t *testing.T) (*world, *conversionLog) {
	w, _, _ := newGroups(t)
	l := new(conversionLog)
	w.UsualUnpacked, w.MaxUnpacked = 10_000, 100_000
	w.conn.Converter, w.conn.LogCause = l, func(_ int16, cause error) { l.warned = cause.Error() }
	return w, l
}

func TestOldProducersStayWithinTheMemory(t *testing.T) {
	f := func(c codec.Type, size int, large bool, want error) {
		t.Helper()
		for magic := range int8(2) {
			w, l := withLittleMemory(t)
			half := strings.Repeat("x", size/2)
			r := w.request(produceOf(2, 1, to{1, "a", 0, recordtest.Messages(t, magic, compressedBatch(t, c, half, half))}))
			finish(r, w.Produce(r))
			if got := answer(t, r, kmsg.NewPtrProduceResponse()).Topics[0].Partitions[0].ErrorCode; got != kerr.Code(want) {
				t.Errorf("%v, magic %d: error %d, want %v", c, magic, got, want)
			}
			l.expect(t, large, want != nil)
		}
	}
	for _, c := range []codec.Type{codec.None, codec.Gzip, codec.Snappy, codec.LZ4} {
		f(c, 9_000, false, nil)
		f(c, 90_000, true, nil)
		f(c, 110_000, true, kerr.MessageTooLarge)
	}
}

func TestOldConsumersStayWithinTheMemory(t *testing.T) {
	f := func(c codec.Type, size int, large bool, want string) {
		t.Helper()
		w, l := withLittleMemory(t)
		w.produce(produceOf(9, 1, to{1, "a", 0, compressedBatch(t, c, "a", strings.Repeat("x", size))}))
		w.expectRecords(w.fetch(fetchReq(3, from{1, "a", 0, 0, 0})), want)
		l.expect(t, large, want == "MESSAGE_TOO_LARGE")
	}
	for _, c := range []codec.Type{codec.Gzip, codec.Snappy, codec.LZ4} {
		f(c, 9_000, false, "0=a 1=x")
		f(c, 90_000, true, "0=a 1=x")
		f(c, 110_000, true, "MESSAGE_TOO_LARGE")
	}
	f(codec.None, 390_000, false, "0=a 1=x")
	f(codec.None, 410_000, false, "MESSAGE_TOO_LARGE")
}

// A current batch is never refused for the memory, but a large one waits for the only large turn.
func TestLargeRecompressionTakesATurn(t *testing.T) {
	f := func(target codec.Type, large bool, values ...string) {
		t.Helper()
		w, l := withLittleMemory(t)
		w.config.Log.Compression = target
		w.topic(9, "packed", 1, 1)
		resp := w.produce(produceOf(9, 1, to{9, "packed", 0, compressedBatch(t, codec.Gzip, values...)}))
		if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 || w.end("packed") != int64(len(values)) {
			t.Errorf("error %d, and the log ends at %d", code, w.end("packed"))
		}
		l.expect(t, large, false)
	}
	small, huge := strings.Repeat("x", 6_000), strings.Repeat("x", 200_000)
	f(codec.LZ4, false, small)
	f(codec.LZ4, true, small, small)
	f(codec.LZ4, true, huge)
	f(codec.Gzip, false, huge)
}

func TestOldConsumersGetTheBatchesBeforeALargeOne(t *testing.T) {
	f := func(size int, want string) {
		t.Helper()
		w, _ := withLittleMemory(t)
		for _, value := range []string{"a", strings.Repeat("x", size), strings.Repeat("z", 9_000)} {
			w.produce(produceOf(9, 1, to{1, "a", 0, compressedBatch(t, codec.Gzip, value)}))
		}
		w.fill(to{1, "a", 0, nil}, strings.Repeat("y", 1000))
		w.expectRecords(w.fetch(fetchReq(3, from{1, "a", 0, 0, 0})), want)
	}
	f(90_000, "0=a 1=x 2=z 3=y")
	f(110_000, "0=a")
}

func TestOldFetchIsChargedForALargeBatch(t *testing.T) {
	w, _, _ := newGroups(t)
	w.MaxUnpacked = 1 << 20
	value := strings.Repeat("x", 900_000)
	w.fill(to{1, "a", 0, nil}, value, value, value)
	req := fetchReq(3, from{1, "a", 0, 0, 10 << 20})
	req.MaxBytes = 10 << 20
	_, p := w.begin(w.Fetch, req)
	defer p.Abandon()
	if want := int32(2 * 3 * len(value)); p.ConversionBytes < want {
		t.Errorf("charged %d bytes, want at least %d", p.ConversionBytes, want)
	}
}
