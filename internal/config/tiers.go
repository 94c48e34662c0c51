package config

import (
	"slices"
	"strings"
)

// RemoteStoreKeys returns the keys of the remote storage plug-in that have an effect, without their
// prefix. Like Kafka's plug-ins, it only reads the file.
func (b *Broker) RemoteStoreKeys() map[string]string {
	return b.tierKeys(b.storePrefix())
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

const fixedCaches = "the caches for remote storage are in memory, and have a fixed size"

// unusedStoreKeys lists the keys of Aiven's plug-in that are safe to ignore, with those of its
// early releases.
var unusedStoreKeys = []struct{ prefix, why string }{
	{"fetch.chunk.cache.", fixedCaches},
	{"fetch.indexes.cache.", fixedCaches},
	{"fetch.manifest.cache.", fixedCaches},
	{"chunk.cache.", fixedCaches},
	{"segment.manifest.cache.", fixedCaches},
	{"metrics.", noMetrics},
	{"storage.overwrite.enabled", "no object is written twice"},
	{"storage.s3.legacy.md5.plugin.enabled", "every upload has an MD5 checksum"},
	{"storage.aws.checksum.check.enabled", "every upload has an MD5 checksum, and records are checked after a download"},
}
