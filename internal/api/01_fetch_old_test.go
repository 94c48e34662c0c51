package api

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func compressedBatch(t testing.TB, c codec.Type, values ...string) record.Batch {
	o := recordtest.Plain()
	o.Codec = c
	return recordtest.Batch(t, o, start.UnixMilli(), values...)
}

// expectRecords compares each partition's error, or its records as offset=value. It checks that
// they are complete, and in the format of the response's version.
func (w *world) expectRecords(resp *kmsg.FetchResponse, want string) {
	w.t.Helper()
	var got []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				got = append(got, kerr.ForCode(p.ErrorCode).(*kerr.Error).Name)
			}
			for data := p.RecordBatches; len(data) > 0; {
				b, rest, err := record.Next(data)
				if b == nil || b.Check() != nil || int16(b.Magic()) != min(resp.Version/2, 2) {
					w.t.Fatalf("version %d: %.40x, %v", resp.Version, data, err)
				}
				for r, err := range b.All() {
					if err != nil {
						w.t.Fatal(err)
					}
					got = append(got, fmt.Sprintf("%d=%.1s", r.Offset, r.Value))
				}
				data = rest
			}
		}
	}
	if got := strings.Join(got, " "); got != want {
		w.t.Errorf("version %d: got %q, want %q", resp.Version, got, want)
	}
}

func TestOldProduceAndFetch(t *testing.T) {
	for c := range codec.Zstd {
		w, _, _ := newGroups(t)
		for v := range int16(3) {
			messages := recordtest.Messages(t, int8(v/2), compressedBatch(t, c, "x", "y"))
			if p := w.produce(produceOf(v, -1, to{1, "a", 0, messages})).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != 2*int64(v) {
				t.Errorf("%v, version %d: %+v", c, v, p)
			}
			for reader := range int16(5) {
				w.expectRecords(w.fetch(fetchReq(reader, from{1, "a", 0, 2 * int64(v), 0})), fmt.Sprintf("%d=x %d=y", 2*v, 2*v+1))
			}
		}
	}
}

// Small records grow, and batches cross the steps of a conversion. None may be lost or repeated.
func TestOldFetchReadsEverything(t *testing.T) {
	w, _, _ := newGroups(t)
	for i := range 300 {
		values := slices.Repeat([]string{strings.Repeat("x", i%40)}, 1+i*i%3000)
		w.produce(produceOf(9, 1, to{1, "a", 0, compressedBatch(t, codec.Type(i%4), values...)}))
	}
	for next := int64(0); next < w.end("a"); {
		data := w.fetch(fetchReq(2, from{1, "a", 0, next, 300_000})).Topics[0].Partitions[0].RecordBatches
		if len(data) == 0 || len(data) > 300_000 {
			t.Fatalf("%d bytes at offset %d", len(data), next)
		}
		for b, rest, _ := record.Next(data); b != nil; b, rest, _ = record.Next(rest) {
			for r, err := range b.All() {
				if err != nil || r.Offset != next {
					t.Fatalf("got %+v, %v, want offset %d", r, err, next)
				}
				next++
			}
		}
	}
}

func TestOldFetchLimits(t *testing.T) {
	w, _, _ := newGroups(t)
	for partition, letter := range []string{"x", "y"} {
		value := strings.Repeat(letter, maxConverted/3-100)
		w.fill(to{1, "a", int32(partition), nil}, value, value, value, value, value)
	}
	w.expectRecords(w.fetch(fetchReq(2, from{1, "a", 0, 0, 100})), "")
	w.expectRecords(w.fetch(fetchReq(3, from{1, "a", 0, 0, 100})), "0=x")
	w.expectRecords(w.fetch(fetchReq(2, from{1, "a", 0, 1, 0}, from{1, "a", 1, 0, 0})), "1=x 0=y")
	for first, want := range []string{"0=x 1=x 2=x", "0=y 1=y 2=y"} {
		w.Random = func(int) int { return first }
		w.expectRecords(w.fetch(fetchReq(2, from{1, "a", 0, 0, 1 << 30}, from{1, "a", 1, 0, 1 << 30})), want)
	}
}

func TestOldFetchRefusals(t *testing.T) {
	w, _, _ := newGroups(t)
	f := func(version int16, topic string, offset int64, want string) {
		t.Helper()
		w.expectRecords(w.fetch(fetchReq(version, from{1, topic, 0, offset, 0})), want)
	}
	w.fill(to{1, "a", 0, nil}, "x")
	w.produce(produceOf(9, 1, to{1, "a", 0, compressedBatch(t, codec.Zstd, "y")}))
	f(3, "a", 0, "0=x")
	f(3, "a", 1, "UNSUPPORTED_COMPRESSION_TYPE")
	w.config.Log.Compression = codec.Zstd
	w.topic(3, "zstd", 1, 1)
	f(3, "zstd", 0, "UNSUPPORTED_COMPRESSION_TYPE")
	w.config.Log.Compression = record.ProducerCodec

	set := func(value *string) {
		w.apply(&schema.ConfigRecord{ResourceType: int8(metadata.ResourceTopic), ResourceName: "a", Name: "message.downconversion.enable", Value: value})
	}
	set(new("false"))
	f(3, "a", 0, "UNSUPPORTED_VERSION")
	f(4, "a", 0, "0=x 1=y")
	f(3, "b", 0, "")
	off := w.Config().WithOwn(map[string]string{"log.message.downconversion.enable": "false"})
	w.Config = func() *config.Broker { return off }
	set(new("true"))
	f(3, "a", 0, "0=x")
	f(3, "b", 0, "UNSUPPORTED_VERSION")
}

// Without the server's grant of memory, nothing may be converted.
func TestOldFetchWaits(t *testing.T) {
	w, _, _ := newGroups(t)
	req := fetchReq(2, from{1, "a", 0, 0, 0})
	req.MaxWaitMillis = 1000
	r, p := w.begin(w.Fetch, req)
	w.fill(to{1, "a", 0, nil}, "x")
	if done, _ := p.Done(); !done || p.Resume == nil {
		t.Fatal("the record doesn't resume the fetch")
	}
	p = p.Resume(r, false)
	if p == nil || p.ConversionBytes == 0 {
		t.Fatal("the fetch asks for no memory")
	}
	finish(r, p)
	w.expectRecords(answer(t, r, kmsg.NewPtrFetchResponse()), "0=x")
}

// appendMarkers ends the active segment of a-0 with n markers.
func (w *world) appendMarkers(n int) {
	rep, err := w.set.Lookup("a", 0)
	if err != nil {
		w.t.Fatal(err)
	}
	for range n {
		marker := record.MarkerBatch(0, 0, start.UnixMilli(), 7, 0, record.Marker{Type: record.Commit})
		v := recordtest.Validate(w.t, marker, rep.Log().Config().Validation(rep.Partition(), record.Coordinator, w.now))
		if _, err := rep.Append(w.now, v, replica.AppendOptions{Origin: record.Coordinator, Since: kafka.NoLeaderEpoch}, nil); err != nil {
			w.t.Fatal(err)
		}
	}
	if _, err := rep.Log().Seal(w.now); err != nil {
		w.t.Fatal(err)
	}
}

// Compaction can leave more markers in a row than a response may read.
func TestOldFetchPassesMarkers(t *testing.T) {
	for _, n := range []int{1, maxConverted / record.HeaderSize} {
		w, _, _ := newGroups(t)
		w.appendMarkers(1)
		w.appendMarkers(n)
		w.expectRecords(w.fetch(fetchReq(2, from{1, "a", 0, 0, 0})), "")
		w.fill(to{1, "a", 0, nil}, "x")
		w.expectRecords(w.fetch(fetchReq(2, from{1, "a", 0, 0, 0})), fmt.Sprintf("%d=x", n+1))
	}
}

// A consumer fetches again at once, so it must wait if it can't see what its partition has.
func TestOldFetchWaitsWithoutMessages(t *testing.T) {
	w, _, _ := newGroups(t)
	waiting := func(at from) (*rpc.Request, *rpc.Pending) {
		t.Helper()
		req := fetchReq(2, at)
		req.MaxWaitMillis = 1000
		r, p := w.begin(w.Fetch, req)
		if done, _ := p.Done(); done {
			t.Errorf("the fetch from offset %d doesn't wait", req.Topics[0].Partitions[0].FetchOffset)
		}
		return r, p
	}
	w.appendMarkers(2)
	r, p := waiting(from{1, "a", 0, 0, 0})
	w.fill(to{1, "a", 0, nil}, "x")
	if done, _ := p.Done(); !done {
		t.Fatal("the record doesn't resume the fetch")
	}
	finish(r, p)
	w.expectRecords(answer(t, r, kmsg.NewPtrFetchResponse()), "2=x")
	_, p = waiting(from{1, "a", 0, 2, 10})
	p.Abandon()
}

func TestStuckOldConsumerIsLogged(t *testing.T) {
	w, _, _ := newGroups(t)
	f := func(at from, want string) {
		t.Helper()
		var got string
		w.conn.LogCause = func(_ int16, cause error) { got = cause.Error() }
		w.fetch(fetchReq(2, at))
		if !strings.Contains(got, want) || !strings.Contains(got, "a-0") {
			t.Errorf("logged %q, want %q", got, want)
		}
	}
	w.produce(produceOf(9, 1, to{1, "a", 0, compressedBatch(t, codec.Zstd, "y")}))
	f(from{1, "a", 0, 0, 10}, "max.partition.fetch.bytes")
	f(from{1, "a", 0, 0, 0}, "zstd")
	off := w.Config().WithOwn(map[string]string{"log.message.downconversion.enable": "false"})
	w.Config = func() *config.Broker { return off }
	f(from{1, "a", 0, 0, 0}, "downconversion.enable")
}

func TestOldFetchFitsIntoItsShare(t *testing.T) {
	w, _, _ := newGroups(t)
	value := strings.Repeat("x", 10_000)
	w.fill(to{1, "a", 0, nil}, value, value, value, value)
	r, p := w.begin(w.Fetch, fetchReq(2, from{1, "a", 0, 0, 0}))
	r.Conn.MaxConverted = 25_000
	finish(r, p)
	w.expectRecords(answer(t, r, kmsg.NewPtrFetchResponse()), "0=x 1=x")
}

type converterFunc func(work func())

func (f converterFunc) Convert(_ admission.Class, _ rpc.RecordSize, work func()) { f(work) }

func TestOldFetchFromDisk(t *testing.T) {
	w, _, _ := newGroups(t)
	value := strings.Repeat("x", 3*conversionStep)
	w.fill(to{1, "a", 0, nil}, value, value, value)
	w.appendMarkers(1)
	var inTurn bool
	var reads int
	var failure error
	w.conn.Converter = converterFunc(func(work func()) {
		inTurn = true
		work()
		inTurn = false
	})
	f := func(want string) {
		t.Helper()
		r, p := w.begin(w.Fetch, fetchReq(2, from{1, "a", 0, 0, 0}))
		w.fsys.SetFault(func(op memfs.Op) error {
			if op.Kind != memfs.OpRead {
				return nil
			}
			reads++
			if inTurn {
				t.Error("a turn for conversions waits for the disk")
			}
			return failure
		})
		defer w.fsys.SetFault(nil)
		finish(r, p)
		w.expectRecords(answer(t, r, kmsg.NewPtrFetchResponse()), want)
	}
	f("0=x 1=x 2=x")
	if reads == 0 {
		t.Error("nothing was read from the disk")
	}
	failure = errors.New("bad sector")
	f("NOT_LEADER_OR_FOLLOWER") // these clients don't know KAFKA_STORAGE_ERROR
}

func oldCompressedProduce(t testing.TB) kmsg.Request {
	return produceOf(2, 1, to{1, "a", 0, recordtest.Messages(t, 1, compressedBatch(t, codec.Gzip, "x"))})
}

// singleShare admits one request at a time.
type singleShare struct{ taken bool }

func (s *singleShare) Take(string, int) (free bool) {
	free, s.taken = !s.taken, true
	return free
}

func (s *singleShare) Free(string, int) { s.taken = false }

func TestWaitForConversionIsNoStalledDirectory(t *testing.T) {
	w, _, _ := newGroups(t)
	w.Memory = new(singleShare)
	produce := func(req kmsg.Request) {
		r := w.request(req)
		r.Held = r.Size
		finish(r, w.Produce(r))
	}
	w.conn.Converter = converterFunc(func(work func()) {
		produce(produceOf(9, 1, to{1, "a", 0, batchOf(t, "y")}))
		work()
	})
	produce(oldCompressedProduce(t))
	w.expectRecords(w.fetch(fetchReq(4, from{1, "a", 0, 0, 0})), "0=y 1=x")
}

func TestRequestQuotaOfConversions(t *testing.T) {
	w, _, _ := newGroups(t)
	w.conn.Converter = converterFunc(func(work func()) {
		w.now = w.now.Add(2 * time.Second) // waiting is free
		work()
		w.now = w.now.Add(103 * time.Millisecond)
	})
	f := func(h rpc.Handler, req kmsg.Request) {
		t.Helper()
		w.limit(1, "request_percentage")
		r, p := w.begin(w.timed(h), req)
		finish(r, p)
		if r.Response.Throttle == 0 || r.Response.Throttle >= time.Second {
			t.Errorf("%T is muted for %v", req, r.Response.Throttle)
		}
	}
	f(w.Produce, oldCompressedProduce(t))
	f(w.Fetch, fetchReq(2, from{1, "a", 0, 0, 0}))
}

func TestQuotasOfOldVersions(t *testing.T) {
	w, _, _ := newGroups(t)
	w.limit(1000, "producer_byte_rate", "consumer_byte_rate")
	f := func(h rpc.Handler, req kmsg.Request) *rpc.Request {
		t.Helper()
		r, p := w.begin(h, req)
		finish(r, p)
		if r.Response.Throttle < time.Second {
			t.Errorf("%T is muted for %v", req, r.Response.Throttle)
		}
		return r
	}
	f(w.Produce, produceOf(0, 1, to{1, "a", 0, recordtest.Messages(t, 0, batchOf(t, strings.Repeat("x", 20_000)))}))
	for _, want := range []string{"0=x", ""} { // the first is sent on credit
		w.expectRecords(answer(t, f(w.Fetch, fetchReq(0, from{1, "a", 0, 0, 0})), kmsg.NewPtrFetchResponse()), want)
	}
}
