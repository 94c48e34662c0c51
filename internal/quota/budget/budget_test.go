package budget

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/testkit/must"
)

const (
	copiers   = " remote.log.manager.copier.thread.pool.size="
	fetchers  = " num.replica.fetchers="
	readers   = " remote.log.reader.threads="
	cacheSize = " rsm.config.fetch.chunk.cache.class=io.aiven.kafka.tieredstorage.fetch.cache.MemoryChunkCache rsm.config.fetch.chunk.cache.size="
)

func broker(t *testing.T, lines string) *config.Broker {
	t.Helper()
	const node = "process.roles=broker node.id=1 controller.listener.names=C controller.quorum.voters=2@localhost:9093 remote.log.storage.system.enable=true "
	p, err := config.ParseProperties([]byte(strings.ReplaceAll(node+lines, " ", "\n")))
	must.Succeed(t, err)
	c, err := config.NewBroker(p)
	must.Succeed(t, err)
	return c
}

func TestBudgets(t *testing.T) {
	// want has the MiB for requests, uploads, the cache and responses, and then the turns.
	f := func(memory int64, cores int, lines, want string) {
		t.Helper()
		b := Of(Machine{memory, cores}, broker(t, lines))
		if got := fmt.Sprint(b.Requests>>20, b.Uploads>>20, b.RemoteCache>>20, b.RemoteResponses>>20, b.Conversions, b.Decoders); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(0, 1, "", "256 100 96 24 1 1")
	f(256<<20, 2, "", "32 100 96 24 1 2")
	f(512<<20, 64, copiers+"1000"+readers+"1000", "64 100 96 24 1 4")
	f(1<<30, 2, "", "128 100 96 24 1 2")
	f(8<<30, 4, "", "256 512 96 64 2 4")
	f(128<<30, 64, "", "4096 8192 1024 1024 32 64")
	f(8<<30, 4, readers+"40", "256 512 360 64 2 4")
	f(8<<30, 4, readers+"2147483647", "256 512 512 64 2 4")
	f(128<<30, 64, "queued.max.request.bytes=209715200"+readers+"400"+cacheSize+"67108864", "200 8192 64 1024 32 64")
	f(512<<20, 2, "queued.max.request.bytes=-1"+cacheSize+"1073741824", "-1 100 1024 24 1 2")
	f(128<<30, 64, cacheSize+"-1", "4096 8192 1024 1024 32 64")
}

func TestConversionsFollowTheMemory(t *testing.T) {
	// want has the turns, the MiB that each may unpack, and the MiB for the largest.
	f := func(memory int64, cores int, want string) {
		t.Helper()
		b := Of(Machine{memory, cores}, broker(t, ""))
		if got := fmt.Sprint(b.Conversions, b.UsualUnpacked>>20, b.MaxUnpacked>>20); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(0, 16, "1 2 4")
	f(512<<20, 64, "1 2 4")
	f(2<<30, 2, "1 8 16")
	f(2<<30, 64, "4 2 16")
	f(128<<30, 2, "1 128 128")
	f(128<<30, 64, "32 16 128")
}

var usualUpload = Upload{Buffers: 9 << 20, Part: 25 << 20}

func TestCopiersFitIntoTheMemory(t *testing.T) {
	f := func(memory int64, u Upload, want int) {
		t.Helper()
		b := Of(Machine{memory, 64}, broker(t, ""))
		n := b.Copiers(u)
		if need := int64(n)*u.Buffers + int64(b.LargeUploads(u))*u.Part; n != want || need > b.UploadBytes() {
			t.Errorf("%d uploads need %d MiB, want %d uploads", n, need>>20, want)
		}
	}
	f(512<<20, usualUpload, 5)
	f(512<<20, Upload{9 << 20, 5 << 20}, 10)
	f(512<<20, Upload{Buffers: 9 << 20}, 16)
	f(512<<20, Upload{65 << 20, 25 << 20}, 1)
	f(128<<30, usualUpload, 455)
}

func TestShortfalls(t *testing.T) {
	f := func(memory int64, lines string, u Upload, want string) {
		t.Helper()
		c, got := broker(t, lines), ""
		for _, s := range Of(Machine{memory, 2}, c).Shortfalls(c, u, 3) {
			got += fmt.Sprint(" ", s.Key, "=", s.Allowed)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(512<<20, "", usualUpload, "") // nobody has asked for the default
	f(512<<20, copiers+"16", usualUpload, copiers+"4")
	f(512<<20, copiers+"16", Upload{9 << 20, 1 << 30}, copiers+"1")
	f(512<<20, copiers+"16", Upload{}, "")
	f(512<<20, copiers+"16", Upload{9 << 20, 5 << 20}, copiers+"10")
	f(512<<20, copiers+"100", Upload{Buffers: 9 << 20}, copiers+"16")
	f(8<<30, copiers+"16"+readers+"128", usualUpload, "")
	f(8<<30, readers+"129", Upload{}, readers+"128")
	f(8<<30, readers+"20"+cacheSize+"67108864", Upload{}, readers+"16")
	f(512<<20, fetchers+"6", Upload{}, "")
	f(512<<20, fetchers+"128 remote.log.storage.system.enable=false", Upload{}, fetchers+"6")
	f(512<<20, fetchers+"128 log.dirs=/a,/b,/c,/d", Upload{}, fetchers+"4")
	f(512<<20, fetchers+"64 replica.fetch.response.max.bytes=0", Upload{}, "")
	f(16<<30, fetchers+"128", Upload{}, "")
	f(512<<20, readers+"129 remote.log.storage.system.enable=false", Upload{}, "")
}

func TestFixOfUploadsCanBeFollowed(t *testing.T) {
	f := func(u Upload, want string) {
		t.Helper()
		c := broker(t, copiers+"100")
		if got := Of(Machine{512 << 20, 2}, c).Shortfalls(c, u, 3)[0].Fix; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(usualUpload, "part.size, to 5242880 at the least. Up to 5 work")
	f(Upload{9 << 20, 5 << 20}, "chunk.size.")
	f(Upload{1 << 20, 5 << 20}, "more memory.")
}

func TestTinyGoMemoryLimitKeepsTheLimits(t *testing.T) {
	for _, limit := range []int64{0, 1, 400} {
		if got := Of(Machine{512 << 20, 2}.Within(limit), broker(t, "")).Requests; got != 4<<20 {
			t.Errorf("GOMEMLIMIT=%d gives requests %d bytes", limit, got)
		}
	}
}

func TestGoMemoryLimitStandsForUnknownMemory(t *testing.T) {
	for limit, want := range map[int64]int64{math.MaxInt64: 0, 2 << 30: 2 << 30} {
		if got := (Machine{}).Within(limit).Memory; got != want {
			t.Errorf("GOMEMLIMIT=%d gives %d bytes, want %d", limit, got, want)
		}
	}
}

func TestExcesses(t *testing.T) {
	f := func(memory int64, lines, want string) {
		t.Helper()
		if got := fmt.Sprint(Excesses(Machine{memory, 2}, broker(t, lines))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(64<<20, "", "[]")
	f(0, "log.cleaner.dedupe.buffer.size=2147483648", "[]")
	f(512<<20, "log.cleaner.dedupe.buffer.size=2147483648", "[{log.cleaner.dedupe.buffer.size 2147483648}]")
	f(512<<20, "queued.max.request.bytes=1073741824", "[{queued.max.request.bytes 1073741824}]")
	f(512<<20, cacheSize+"1073741824", "[{rsm.config.fetch.chunk.cache.size 1073741824}]")
}

func TestUnpackingFollowsTheMemory(t *testing.T) {
	// want has the MiB of the largest window and record, and the turns.
	f := func(u Unpacking, want string) {
		t.Helper()
		if got := fmt.Sprint(u.Window>>20, u.Held>>20, u.Turns); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(UnpackingOf(Machine{0, 2}), "128 32 4")
	f(UnpackingOf(Machine{LeastMemory, 2}), "10 4 2")
	f(UnpackingOf(Machine{384 << 20, 64}), "128 24 3")
	f(UnpackingOf(Machine{512 << 20, 2}), "128 32 4")
	f(UnpackingOf(Machine{128 << 30, 64}), "128 2047 128")
	f(UnpackingOfTool(Machine{512 << 20, 2}), "128 85 0")
	f(UnpackingOfTool(Machine{0, 2}), "128 1365 0")
}
