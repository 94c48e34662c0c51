package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/partition/storeconf"
	"github.com/highwater/highwater/internal/vfs/objstore"
)

const probeTimeout = 20 * time.Second

// probeStore reports whether the remote store of a file works, and otherwise adds a finding. That
// is no error, because a node starts without its store.
func probeStore(ctx context.Context, r *config.Report) bool {
	c := r.Broker()
	if c == nil || !c.IsBroker {
		return false
	}
	fail := func(text, fix string) bool {
		r.Add(config.Finding{Level: config.LevelMistake, Text: text, Fix: fix})
		return false
	}
	store, err := storeconf.OpenObjects(c)
	if err != nil {
		return fail("The remote store was not tested: "+err.Error(), "")
	} else if store == nil {
		return fail("The remote store was not tested, because remote.log.storage.system.enable is false.", "")
	}
	defer store.Close()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err = store.Probe(ctx)
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		return fail("The remote store's certificate was refused: "+err.Error(), "Check its authority, names and dates. Run this with the node's variables.")
	}
	if errors.Is(err, objstore.ErrProbeStays) && !c.HighwaterRemoteDeletionsEnable() {
		r.Add(config.Finding{Level: config.LevelAdvice, Text: "The test's object stays in the remote store: " + err.Error(),
			Fix: "This node deletes nothing, so it needs no right to. Remove the object with other credentials."})
		return true
	}
	if err != nil {
		return fail("The remote store does not work: "+err.Error(),
			"Check that the bucket or directory exists and can be reached, and that the node's user may write, read and delete in it. Run this with that user and its variables.")
	}
	return true
}

func checkCatalogRetention(r *config.Report, p *config.Properties) {
	const name = "remote.log.metadata.topic.retention.ms"
	if c := r.Broker(); c != nil && cmp.Or(c.RemoteCatalogKeys()[name], "-1") != "-1" {
		key := c.RemoteLogMetadataManagerImplPrefix() + name
		r.Add(config.Finding{Level: config.LevelMistake, Key: key, Line: p.Line(key),
			Text: key + " lets __remote_log_metadata forget segments, whose records then can't be read.",
			Fix:  "Set it to -1. If the topic exists, also set its retention.ms to -1 with kafka-configs.sh."})
	}
}

// checkTiersTogether finds brokers that couldn't read each other's uploads. It leaves out mount
// points and endpoints, which may differ for one store. It shows no value: a prefix may be masked.
func checkTiersTogether(nodes []*config.Report) (out []config.Finding) {
	say := func(key, text, fix string) {
		out = append(out, config.Finding{Level: config.LevelMistake, Key: key, Text: text, Fix: fix})
	}
	var brokers []*config.Report
	var off []string
	for _, r := range nodes {
		if c := r.Broker(); !c.RemoteLogStorageSystemEnable() {
			off = append(off, r.File)
		} else if c.IsBroker {
			brokers = append(brokers, r)
		}
	}
	if len(off) > 0 && len(off) < len(nodes) {
		const key = "remote.log.storage.system.enable"
		say(key, key+" is false only in "+strings.Join(off, ", ")+".", "Set it to true on all nodes, and give all brokers the same store.")
	}
	for _, r := range brokers {
		prefix, own := r.Broker().RemoteLogStorageManagerImplPrefix(), r.Broker().RemoteStoreKeys()
		for _, key := range []string{"storage.backend.class", "storage.s3.bucket.name", "key.prefix"} {
			if own[key] != brokers[0].Broker().RemoteStoreKeys()[key] {
				say(prefix+key, fmt.Sprintf("%s differs between %s and %s, but brokers must read each other's uploads.", prefix+key, brokers[0].File, r.File),
					"Use one value. If both brokers have uploaded segments, first copy all objects to that place.")
			}
		}
		if i := slices.IndexFunc(brokers, func(other *config.Report) bool { return !opens(own, other.Broker().RemoteStoreKeys()) }); i >= 0 {
			key := prefix + "encryption.key.pairs"
			say(key, fmt.Sprintf("%s in %s lacks the pair with which %s encrypts.", key, r.File, brokers[i].File), "List a pair on all brokers before one of them uses it.")
		}
	}
	return out
}

// opens reports whether one broker's keys list the pair, if any, with which another encrypts.
func opens(reader, writer map[string]string) bool {
	return !strings.EqualFold(writer["encryption.enabled"], "true") ||
		slices.ContainsFunc(strings.Split(reader["encryption.key.pairs"], ","), func(id string) bool { return strings.TrimSpace(id) == writer["encryption.key.pair.id"] })
}
