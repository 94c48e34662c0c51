// Package budget divides a machine among the kinds of work that a node has under way.
//
// A budget is a ceiling. Its memory is only taken while there is such work. The rules are:
//
//  1. A key for bytes wins.
//  2. A key for threads wins as far as the memory allows. Otherwise there is a Shortfall.
//  3. Any other budget is a fraction of the memory, but enough to work on a small machine.
//
// The package is pure. README.md lists all budgets.
package budget

import (
	"cmp"
	"fmt"
	"math"

	"github.com/highwater/highwater/internal/config"
)

// Machine is what a node may use.
type Machine struct {
	Memory int64 `json:"memoryBytes"` // 0 if it is unknown
	Cores  int   `json:"cores"`
}

// LeastMemory is the least that GOMEMLIMIT can make of a machine. A lower value is a mistake, such
// as a missing unit, and would round budgets down to 0, which means no limit.
const LeastMemory = 32 << 20

// Within returns the machine as a process with this GOMEMLIMIT may use it. If the memory is
// unknown, a limit that is set stands for it.
func (m Machine) Within(goMemoryLimit int64) Machine {
	isSet := goMemoryLimit != math.MaxInt64
	if limit := max(goMemoryLimit, LeastMemory); isSet && (m.Memory == 0 || limit < m.Memory) {
		m.Memory = limit
	}
	return m
}

// Budgets has the bytes of memory for each kind of work, and the turns for work that needs a core
// and much memory.
type Budgets struct {
	Requests        int64 // no limit unless it is positive
	Uploads         int64 // for parts that are compressed, encrypted or paced
	RemoteCache     int64
	RemoteResponses int64
	Fetchers        int64 // for the responses that a follower receives

	Decoded, Answers int64 // for requests and answers that need much memory
	MaxMemory        int   // for one of them, which may overdraw its budget
	Sessions         int64 // for the fetch sessions of consumers, again of followers, and for share sessions

	Conversions int // for old consumers, and again for old producers
	// Each conversion may unpack UsualUnpacked bytes at once. One of them may unpack MaxUnpacked.
	UsualUnpacked, MaxUnpacked int

	Decoders int // of compressed remote chunks, and as many encoders
}

// The fractions are guesses that let 64 cores with 128 GiB move 2 GB/s. They leave most of the
// memory to the page cache.
const (
	requestsPart     = 32
	uploadsPart      = 16
	cachePart        = 128
	largestCachePart = 16 // for reader threads
	responsesPart    = 128
	fetchersPart     = 4       // only used up by a follower that lags with many fetchers
	perDecoder       = 1 << 30 // of the machine's memory
)

// One decoded request and one answer of this size fit into a node of 512 MiB together. The upper
// bound keeps an answer within a frame.
const maxMemoryPart, leastMaxMemory = 4, 32 << 20

// A conversion was measured to take about nine times what it unpacks, with its copies and their
// garbage. So these fractions, for consumers and again for producers, are a fifth of the memory.
const (
	usualUnpackedPart = 256 // for all turns together
	maxUnpackedPart   = 128

	leastUsualUnpacked = 2 << 20 // twice the clients' default for a batch
	leastMaxUnpacked   = 4 << 20
	mostUnpacked       = 128 << 20 // package record rebuilds no more
)

// These amounts fit into a container of 512 MiB together.
const (
	leastUploads   = 100 << 20 // four parts of the default size
	leastResponses = 24 << 20  // three of the largest
	leastFetchers  = 128 << 20
	usualDecoders  = 4
)

// Of returns the budgets of a node.
func Of(m Machine, c *config.Broker) Budgets {
	allTurns := max(m.Memory/usualUnpackedPart, leastUsualUnpacked)
	conversions := min(int64(max(m.Cores/2, 1)), allTurns/leastUsualUnpacked)
	memory := cmp.Or(m.Memory, unknownMemory)
	return Budgets{
		Decoded:         inFlight(memory) / 2,
		Answers:         inFlight(memory),
		MaxMemory:       int(min(max(memory/maxMemoryPart, leastMaxMemory), math.MaxInt32/2)),
		Sessions:        inFlight(memory),
		Requests:        requests(m, c),
		Uploads:         max(m.Memory/uploadsPart, leastUploads),
		RemoteCache:     remoteCache(m, c),
		RemoteResponses: max(m.Memory/responsesPart, leastResponses),
		Fetchers:        max(m.Memory/fetchersPart, leastFetchers),
		Conversions:     int(conversions),
		UsualUnpacked:   int(min(allTurns/conversions, mostUnpacked)),
		MaxUnpacked:     int(min(max(m.Memory/maxUnpackedPart, leastMaxUnpacked), mostUnpacked)),
		Decoders:        min(max(m.Cores, 1), max(int(m.Memory/perDecoder), usualDecoders)),
	}
}

// Unpacking bounds what all readers of compressed records in a process hold together.
type Unpacking struct {
	Window int // the largest window of a codec; one reader at a time may have more than 8 MiB
	Held   int // likewise the largest record
	Turns  int // for readers with 2 to 8 MiB; 0 if no reader waits
}

// The fractions leave room for a window, a record, its copy and their garbage. With 384 MiB, each
// window that Kafka accepts fits.
const (
	windowPart    = 3
	heldPart      = 16
	toolHeldPart  = 6
	perTurn       = 128 << 20 // of the machine's memory
	unknownMemory = 512 << 20

	leastWindow, mostWindow = 8 << 20, 128 << 20
)

// UnpackingOf returns the bounds for a node.
func UnpackingOf(m Machine) Unpacking {
	memory := cmp.Or(m.Memory, unknownMemory)
	return Unpacking{
		Window: int(min(max(memory/windowPart, leastWindow), mostWindow)),
		Held:   int(min(max(memory/heldPart, leastMaxUnpacked), math.MaxInt32)),
		Turns:  max(min(2*m.Cores, int(memory/perTurn)), 2),
	}
}

// UnpackingOfTool returns the bounds for a process without a node. It has no other use for its
// memory, and may compare two batches, so its readers must not wait for each other.
func UnpackingOfTool(m Machine) Unpacking {
	const laptop = 8 << 30
	m.Memory = cmp.Or(m.Memory, laptop)
	return Unpacking{Window: UnpackingOf(m).Window, Held: int(min(m.Memory/toolHeldPart, math.MaxInt32))}
}

// requests has no limit by default in Kafka, but its heap has a maximum size. This process would
// grow until it is killed. A request above the limit is still received, but alone.
func requests(m Machine, c *config.Broker) int64 {
	if _, set := c.Static("queued.max.request.bytes"); set {
		return c.QueuedMaxRequestBytes()
	}
	if m.Memory == 0 {
		return usualInFlight
	}
	return inFlight(m.Memory)
}

// usualInFlight is room for about 200 requests of the clients' default maximum size.
const usualInFlight = 256 << 20

// inFlight returns the size of a budget that grows with the number of clients.
func inFlight(memory int64) int64 { return max(memory/requestsPart, min(memory/8, usualInFlight)) }

// A reader thread allows perDownload under way. With perReader in the cache, those bytes can also
// be read ahead.
const perDownload, perReader = 4 << 20, 9 << 20

func remoteCache(m Machine, c *config.Broker) int64 {
	cache := c.RemoteCache()
	if cache.FixesMemory {
		return cache.MemoryBytes
	}
	forThreads := min(int64(c.RemoteLogReaderThreads())*perReader, m.Memory/largestCachePart)
	return max(cache.MemoryBytes, m.Memory/cachePart, forThreads)
}

// Upload is the memory that one upload needs. It is zero if segments are sent from their files.
type Upload struct {
	Buffers int64 // from its start to its end, also while it waits for a part
	Part    int64 // while it fills and sends a part; uploads take turns with those
}

// Downloads returns the bytes of remote records that may be on their way.
func (b Budgets) Downloads(c *config.Broker) int64 {
	return min(int64(c.RemoteLogReaderThreads())*perDownload, b.RemoteCache)
}

// UploadsOf returns how many uploads can each hold a part of this size. One always can.
func (b Budgets) UploadsOf(part int64) int { return int(max(b.Uploads/part, 1)) }

// UploadBytes returns the memory for the parts and the buffers of all uploads.
func (b Budgets) UploadBytes() int64 { return b.Uploads + b.Uploads/2 }

// Copiers returns how many uploads may be under way. Either their buffers fit beside all parts, or
// each fits together with a part of its own. One always may.
func (b Budgets) Copiers(u Upload) int {
	if u.Buffers == 0 {
		return math.MaxInt32
	}
	besideAllParts := (b.UploadBytes() - b.Uploads) / u.Buffers
	withOwnParts := b.UploadBytes() / (u.Buffers + u.Part)
	return int(max(besideAllParts, withOwnParts, 1))
}

// LargeUploads returns how many uploads of large segments can work at a time.
func (b Budgets) LargeUploads(u Upload) int {
	if u.Part == 0 {
		return b.Copiers(u)
	}
	return min(b.Copiers(u), b.UploadsOf(u.Part))
}

// FetchersAmong returns how many fetchers the memory allows for each leader and log directory, in a
// cluster with this many brokers. One always is allowed, so that a directory holds up no other.
func (b Budgets) FetchersAmong(c *config.Broker, brokers int) int {
	const leastResponse = 1 << 20 // a response always has one batch
	response := max(int64(c.ReplicaFetchResponseMaxBytes()), leastResponse)
	sources := int64(max(brokers-1, 1) * max(len(c.LogDirs), 1))
	return int(max(b.Fetchers/response/sources, 1))
}

// Shortfall is a key for threads that the memory can't serve in full.
type Shortfall struct {
	Key              string
	Threads, Allowed int
	Fix              string
}

func (s Shortfall) String() string {
	return fmt.Sprintf("%s is %d, but the memory allows only %d of them to work at a time.", s.Key, s.Threads, s.Allowed)
}

// Shortfalls returns the keys that are set, and ask for more than the budgets allow.
func (b Budgets) Shortfalls(c *config.Broker, u Upload, brokers int) (found []Shortfall) {
	if !c.IsBroker {
		return nil
	}
	check := func(key string, threads, allowed int, fix string) {
		if c.Sets(key) && threads > allowed {
			found = append(found, Shortfall{key, threads, allowed, fix})
		}
	}
	check("num.replica.fetchers", c.NumReplicaFetchers(), b.FetchersAmong(c, brokers)*max(len(c.LogDirs), 1),
		"Give the broker more memory, or lower replica.fetch.response.max.bytes.")
	if !c.RemoteLogStorageSystemEnable() {
		return found
	}
	check("remote.log.manager.copier.thread.pool.size", c.RemoteLogManagerCopierThreadPoolSize(), b.LargeUploads(u), b.fixOfUploads(c, u))
	check("remote.log.reader.threads", c.RemoteLogReaderThreads(), int(b.RemoteCache/perDownload),
		"Give the broker more memory, or a MemoryChunkCache with a larger "+c.RemoteLogStorageManagerImplPrefix()+"fetch.chunk.cache.size.")
	return found
}

// fixOfUploads names the size that takes most of an upload's memory, unless that can't be lowered.
func (b Budgets) fixOfUploads(c *config.Broker, u Upload) string {
	const leastPart, withoutChunks = 5 << 20, 1 << 20
	fix := "Give the broker more memory"
	switch prefix := c.RemoteLogStorageManagerImplPrefix(); {
	case u.Part > max(u.Buffers, leastPart):
		fix += ", or lower " + prefix + "storage.s3.multipart.upload.part.size, to 5242880 at the least"
	case u.Buffers > withoutChunks:
		fix += ", or lower " + prefix + "chunk.size"
	}
	if all := b.Copiers(u); all > b.LargeUploads(u) {
		fix += fmt.Sprintf(". Up to %d work while some of them send less than 1 MiB", all)
	}
	return fix + "."
}

// Excess is a key for bytes that asks for more than all the memory. It still wins.
type Excess struct {
	Key   string
	Bytes int64
}

// Excesses returns the keys for bytes that are set, and that the machine can't serve.
func Excesses(m Machine, c *config.Broker) (found []Excess) {
	check := func(key string, set bool, bytes int64) {
		if set && m.Memory > 0 && bytes > m.Memory {
			found = append(found, Excess{key, bytes})
		}
	}
	const requestsKey, cleanerKey = "queued.max.request.bytes", "log.cleaner.dedupe.buffer.size"
	check(requestsKey, c.Sets(requestsKey), c.QueuedMaxRequestBytes())
	if !c.IsBroker {
		return found
	}
	check(cleanerKey, c.Sets(cleanerKey), c.LogCleanerDedupeBufferSize())
	if c.RemoteLogStorageSystemEnable() {
		cache := c.RemoteCache()
		check(c.RemoteLogStorageManagerImplPrefix()+"fetch.chunk.cache.size", cache.FixesMemory, cache.MemoryBytes)
	}
	return found
}
