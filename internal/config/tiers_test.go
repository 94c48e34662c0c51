package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeysOfTiers(t *testing.T) {
	b := base(t, "remote.log.storage.system.enable", "true", "remote.log.storage.manager.impl.prefix", "store.",
		"store.chunk.size", "5 ", "store.fetch.chunk.cache.size", "9", "rlmm.config.remote.log.metadata.topic.min.isr", "1", "rsm.config.chunk.size", "6")
	if got := fmt.Sprint(b.Refuse(), b.RemoteStoreKeys(), b.RemoteCatalogKeys(), b.Unknown()); got != "<nil> map[chunk.size:5] map[remote.log.metadata.topic.min.isr:1] [{rsm.config.chunk.size }]" {
		t.Error(got)
	}
	if got := b.WithoutEffect(); len(got) != 1 || got[0].Key != "store.fetch.chunk.cache.size" {
		t.Error(got)
	}
}

func TestRemoteCache(t *testing.T) {
	f := func(keys, want string) {
		t.Helper()
		lines := []string{"remote.log.storage.system.enable", "true"}
		for _, line := range strings.Fields(keys) {
			key, value, _ := strings.Cut(line, "=")
			lines = append(lines, "rsm.config."+cachePrefix+key, value)
		}
		b := base(t, lines...)
		c := b.RemoteCache()
		got := fmt.Sprintf("%d %d%s %.0f %d", c.MemoryBytes>>20, c.DiskBytes>>20, c.Path, c.Retention.Seconds(), c.PrefetchBytes>>20)
		for _, unused := range b.WithoutEffect() {
			got += " -" + strings.TrimPrefix(unused.Key, "rsm.config."+cachePrefix)
		}
		if got != want || len(b.RemoteStoreKeys()) > 0 {
			t.Errorf("%s: got %q, want %q; the store gets %v", keys, got, want, b.RemoteStoreKeys())
		}
	}
	const memory, disk = "class=" + memoryCache, "class=" + diskCache
	f("", "96 0 60 32")
	f(memory+" size=1073741824 retention.ms=5000 prefetch.max.size=0", "1024 0 5 0")
	f(memory+" size=5 retention.ms=0 path=/c", "32 0 1 32 -path")
	f(memory+" size=-1 retention.ms=-1", "96 0 9223372037 32 -size")
	f(disk+" size=1073741824 path=/c prefetch.max.size=16777216 thread.pool.size=4", "96 1024/c 600 16 -thread.pool.size")
	f(disk+" size=1G path=/c", "96 16384/c 600 32 -size")
	f(disk+" size=17179869184", "96 0 60 32 -class -size")
	f("class=com.example.Cache prefetch.size=1 retention.ms=soon", "96 0 60 32 -class -prefetch.size -retention.ms")
}

func TestSecretsOfTiersAreHidden(t *testing.T) {
	for _, key := range strings.Fields(`aws.access.key.id aws.secret.access.key aws.session.token gcs.credentials.json
		azure.account.key azure.sas.token azure.connection.string proxy.password`) {
		b := base(t, "rsm.config.storage."+key, "geheim")
		if got := b.WithoutEffect(); len(got) != 1 || got[0].Value != Hidden {
			t.Error(got)
		}
		for _, e := range b.Describe() {
			if e.Value != nil && *e.Value == "geheim" {
				t.Errorf("%s is described", e.Name)
			}
		}
	}
}

func TestLocalRetentionAndCopyLagInherit(t *testing.T) {
	f := func(overrides map[string]string, want [4]int64) {
		t.Helper()
		c := base(t, "log.retention.ms", "100").Topic(overrides)
		if got := [4]int64{c.LocalRetentionMs, c.LocalRetentionBytes, c.RemoteCopyLagMs, c.RemoteCopyLagBytes}; got != want {
			t.Errorf("%v: got %v, want %v", overrides, got, want)
		}
	}
	f(nil, [4]int64{100, -1, 0, -1})
	f(map[string]string{"retention.bytes": "7", "remote.copy.lag.ms": "-1"}, [4]int64{100, 7, 100, 7})
	f(map[string]string{"local.retention.ms": "5", "local.retention.bytes": "6", "remote.copy.lag.ms": "-1", "remote.copy.lag.bytes": "2"}, [4]int64{5, 6, 5, 2})
}
