package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// RemoteStoreKeys returns the keys of the remote storage plug-in that have an effect, without their
// prefix. Like Kafka's plug-ins, it only reads the file. RemoteCache has the keys of the cache.
func (b *Broker) RemoteStoreKeys() map[string]string {
	keys := b.tierKeys(b.storePrefix())
	maps.DeleteFunc(keys, func(key, _ string) bool { return strings.HasPrefix(key, cachePrefix) })
	return keys
}

// RemoteCatalogKeys is RemoteStoreKeys for the remote metadata plug-in.
func (b *Broker) RemoteCatalogKeys() map[string]string {
	return b.tierKeys(b.catalogPrefix())
}

func (b *Broker) storePrefix() string { return b.value("remote.log.storage.manager.impl.prefix").Str }

func (b *Broker) catalogPrefix() string {
	return b.value("remote.log.metadata.manager.impl.prefix").Str
}

func (b *Broker) tierKeys(prefix string) map[string]string {
	out := make(map[string]string)
	for name, text := range b.static { // any order because the result is a map
		if key, ok := strings.CutPrefix(name, prefix); ok && b.ofTiers(name) && b.unusedByTiers(name) == "" {
			out[key] = trim(text)
		}
	}
	return out
}

// ofTiers reports whether a key belongs to one of the two plug-ins of tiered storage.
func (b *Broker) ofTiers(name string) bool {
	return brokerKey(name) == nil && (strings.HasPrefix(name, b.storePrefix()) || strings.HasPrefix(name, b.catalogPrefix()))
}

// unusedByTiers returns the reason why a key of those plug-ins has no effect, or "".
func (b *Broker) unusedByTiers(name string) string {
	if !b.RemoteLogStorageSystemEnable() {
		return "remote.log.storage.system.enable is false"
	}
	if key, ok := strings.CutPrefix(name, b.catalogPrefix()); ok && !strings.HasPrefix(name, b.storePrefix()) && !slices.Contains(catalogKeys, key) {
		return catalogAsBroker
	}
	if key, ok := strings.CutPrefix(name, b.storePrefix()+cachePrefix); ok {
		return b.unusedByCache(key)
	}
	for _, u := range unusedStoreKeys {
		if strings.HasPrefix(name, b.storePrefix()+u.prefix) {
			return u.why
		}
	}
	return ""
}

const catalogAsBroker = "brokers reach __remote_log_metadata through the inter-broker listener, with their own login and timeouts"

// catalogKeys lists the keys of the remote metadata plug-in that have an effect.
var catalogKeys = []string{
	"remote.log.metadata.topic.num.partitions", "remote.log.metadata.topic.replication.factor", "remote.log.metadata.topic.min.isr", "remote.log.metadata.topic.retention.ms",
}

const fixedCaches = "the caches for remote indexes and manifests are in memory, and have a fixed size"

// unusedStoreKeys lists the keys of Aiven's plug-in that are safe to ignore, with those of its
// early releases.
var unusedStoreKeys = []struct{ prefix, why string }{
	{"fetch.indexes.cache.", fixedCaches},
	{"fetch.manifest.cache.", fixedCaches},
	{"chunk.cache.", "the keys of the cache begin with " + cachePrefix},
	{"segment.manifest.cache.", fixedCaches},
	{"metrics.", noMetrics},
	{"storage.overwrite.enabled", "no object is written twice"},
	{"storage.s3.legacy.md5.plugin.enabled", "every upload has an MD5 checksum"},
	{"storage.aws.checksum.check.enabled", "every upload has an MD5 checksum, and records are checked after a download"},
}

// RemoteCache describes the cache for the chunks of remote segments.
type RemoteCache struct {
	MemoryBytes   int64
	FixesMemory   bool  // a key has set MemoryBytes; otherwise that is the least
	DiskBytes     int64 // or 0
	Path          string
	Retention     time.Duration // after a chunk's last use
	PrefetchBytes int64
}

const (
	cachePrefix = "fetch.chunk.cache."
	memoryCache = "io.aiven.kafka.tieredstorage.fetch.cache.MemoryChunkCache"
	diskCache   = "io.aiven.kafka.tieredstorage.fetch.cache.DiskChunkCache"

	// defaultCacheMemory holds a chunk of 4 MiB for each of 16 partitions, and the next one for the
	// 8 partitions of a response.
	defaultCacheMemory = 96 << 20
	leastCacheMemory   = 32 << 20 // downloads need their space in it
	defaultCacheDisk   = 16 << 30 // as in the plug-in's example
	defaultPrefetch    = 32 << 20 // allows 300 MB/s if a request takes 100 ms
	// Without a class, the cache only serves readers that are under way.
	defaultRetention = time.Minute
	plugInRetention  = 10 * time.Minute
)

// RemoteCache returns what the plug-in's keys say about the cache. A key that can't be used has its
// default, and WithoutEffect lists it. No setting of a cache keeps a broker from starting.
func (b *Broker) RemoteCache() RemoteCache {
	keys := b.tierKeys(b.storePrefix() + cachePrefix)
	number := func(key string, byDefault int64) int64 {
		if n, err := strconv.ParseInt(keys[key], 10, 64); err == nil && n >= 0 {
			return n
		}
		return byDefault
	}
	c := RemoteCache{MemoryBytes: defaultCacheMemory, Retention: plugInRetention, PrefetchBytes: number("prefetch.max.size", defaultPrefetch)}
	switch keys["class"] {
	case memoryCache:
		c.MemoryBytes = max(number("size", defaultCacheMemory), leastCacheMemory)
		c.FixesMemory = number("size", -1) >= 0
	case diskCache:
		c.DiskBytes, c.Path = number("size", defaultCacheDisk), keys["path"]
	default:
		c.Retention = defaultRetention
	}
	ms := number("retention.ms", c.Retention.Milliseconds())
	if keys["retention.ms"] == "-1" {
		c.Retention = duration.Forever
	} else {
		c.Retention = max(duration.Millis(ms), time.Second) // a chunk must await its reader
	}
	return c
}

// unusedByCache is unusedByTiers for a key after cachePrefix.
func (b *Broker) unusedByCache(key string) string {
	text := func(key string) string { return trim(b.static[b.storePrefix()+cachePrefix+key]) }
	atLeast := func(least int64, why string) string {
		if n, err := strconv.ParseInt(text(key), 10, 64); err != nil || n < least {
			return why
		}
		return ""
	}
	onDisk := text("class") == diskCache && text("path") != ""
	switch key {
	case "class", "size":
		if !onDisk && text("class") != memoryCache {
			return "the cache's class must be " + memoryCache + ", or " + diskCache + " with a path"
		}
		if key == "size" {
			return atLeast(0, "the cache always has a limit, which must be a number of bytes")
		}
	case "path":
		if !onDisk {
			return "only the class " + diskCache + " uses a directory"
		}
	case "retention.ms":
		return atLeast(-1, "it must be a number of milliseconds, or -1")
	case "prefetch.max.size":
		return atLeast(0, "it must be a number of bytes")
	case "thread.pool.size":
		return "remote.log.reader.threads limits the downloads"
	case "get.timeout.ms":
		return "a download that outlasts a fetch serves the next one"
	default:
		return "the cache's keys are class, path, size, retention.ms and prefetch.max.size"
	}
	return ""
}
