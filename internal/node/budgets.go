package node

import (
	"math"
	"runtime"
	"runtime/debug"
	"slices"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/quota/machine"
	"github.com/highwater/highwater/internal/tiered/storeconf"
	"github.com/highwater/highwater/internal/transport/server"
)

// ThisMachine returns what a node in this process may use. GOMEMLIMIT and GOMAXPROCS can lower it.
func ThisMachine() budget.Machine {
	const leastCores = 2 // Go also gives a smaller quota that many
	all := runtime.GOMAXPROCS(0)
	return budget.Machine{
		Memory: machine.Memory(),
		Cores:  min(all, max(int(math.Ceil(machine.CPUs(all))), leastCores)),
	}.Within(debug.SetMemoryLimit(-1))
}

// Budget is one limit of a node, for `config check`. Either Bytes or Count is set, unless there is
// no limit.
type Budget struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes,omitempty"`
	Count int    `json:"count,omitempty"`
}

// ListBudgets returns the limits that a node has on a machine, and the keys that exceed them.
func ListBudgets(m budget.Machine, c *config.Broker) ([]Budget, []budget.Shortfall) {
	b := budget.Of(m, c)
	list := []Budget{
		{Name: "requests", Bytes: max(b.Requests, 0)},
		{Name: "decoded requests", Bytes: b.Decoded},
		{Name: "answers", Bytes: b.Answers},
		{Name: "largest decoded request or answer", Bytes: int64(b.MaxMemory)},
		{Name: "TLS handshakes", Count: admission.HandshakesFor(m.Cores)},
	}
	if c.IsController {
		list = append(list, Budget{Name: "requests to the controller's listeners", Bytes: max(b.Requests, 0)})
	}
	if !c.IsBroker {
		return list, nil
	}
	const brokers = 3
	list = append(list,
		Budget{Name: "requests of other brokers", Bytes: max(b.Requests/4, 0)},
		Budget{Name: "converted responses", Bytes: server.ConversionBytes(b.Requests)},
		Budget{Name: "conversions", Count: b.Conversions},
		Budget{Name: "largest conversion, unpacked", Bytes: int64(b.MaxUnpacked)},
		Budget{Name: "largest record that is decompressed", Bytes: int64(budget.UnpackingOf(m).Held)},
		Budget{Name: "cleaners", Count: max(cleanerOptions(m, c).Threads, 1)},
		Budget{Name: "memory of the cleaners", Bytes: c.LogCleanerDedupeBufferSize()},
		Budget{Name: "responses to fetchers", Bytes: b.Fetchers},
		Budget{Name: "fetchers for each leader, with three brokers", Count: fetchersAmong(m, c, brokers) * len(c.LogDirs)})
	if slots := c.MaxIncrementalFetchSessionCacheSlots(); slots > 0 {
		list = append(list, Budget{Name: "fetch sessions of consumers", Count: slots},
			Budget{Name: "memory of their sessions", Bytes: b.Sessions})
	}
	upload, threads := storeconf.UploadMemory(c), c.RemoteLogManagerCopierThreadPoolSize()
	shortfalls := b.Shortfalls(c, upload, brokers)
	if !c.RemoteLogStorageSystemEnable() {
		return list, shortfalls
	}
	if upload.Buffers > 0 {
		list = append(list, Budget{Name: "buffers and parts of uploads", Bytes: max(b.UploadBytes(), upload.Buffers+upload.Part)})
	}
	if upload.Part > 0 {
		list = append(list, Budget{Name: "parts of uploads", Count: min(threads, b.LargeUploads(upload))})
	}
	return append(list,
		Budget{Name: "uploads", Count: min(threads, b.Copiers(upload))},
		Budget{Name: "downloads under way", Bytes: b.Downloads(c)},
		Budget{Name: "remote cache", Bytes: b.RemoteCache},
		Budget{Name: "remote responses", Bytes: b.RemoteResponses},
		Budget{Name: "decompressions of remote chunks", Count: b.Decoders},
	), shortfalls
}

// budgets returns the budgets for the effective configuration.
func (s *shared) budgets() budget.Budgets { return budget.Of(s.machine, s.Config()) }

// warnOfShortfalls warns once of each key for threads that the memory can't serve.
func (n *Node) warnOfShortfalls(c *config.Broker, brokers int) {
	shortfalls := budget.Of(n.machine, c).Shortfalls(c, storeconf.UploadMemory(c), brokers)
	for _, s := range shortfalls {
		if !slices.Contains(n.shortfalls, s) {
			n.log.Warn("the memory allows fewer threads than a key asks for", "key", s.Key, "value", s.Threads, "allowed", s.Allowed, "fix", s.Fix)
		}
	}
	n.shortfalls, n.shortfallsAmong = shortfalls, brokers
}
