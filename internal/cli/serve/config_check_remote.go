package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/tiered/storeconf"
)

// probeStore reports whether the remote store of a file works, and adds findings about it. None is
// an error, because a node starts without its store.
func (all *checked) probeStore(ctx context.Context, r *config.Report) bool {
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
	access, err := store.Access(ctx)
	if err != nil {
		return fail("The remote store does not work: "+err.Error(), "Run this with the node's user and its variables.")
	} else if access != nil {
		all.StoreAccess[r.File] = access
	}
	result, works := store.Probe(ctx), true
	for _, failure := range result.Failures {
		finding := explainProbeFailure(failure, c.HighwaterRemoteDeletionsEnable())
		r.Add(finding)
		works = works && finding.Level == config.LevelAdvice
	}
	if result.Versioned {
		r.Add(config.Finding{Level: config.LevelAdvice,
			Text: "The bucket has versioning, so expired and deleted records stay in it as old versions.",
			Fix:  "Make sure that a lifecycle rule has NoncurrentVersionExpiration."})
	}
	if result.ExpiryRule != "" {
		return fail(fmt.Sprintf("The bucket's lifecycle rule %q expires objects, even if a topic still needs their records.", result.ExpiryRule),
			"Remove the expiry of current objects from that rule. The brokers delete them by each topic's retention.")
	}
	return works
}

// printStore names the credentials also after a failure, because they may be its cause.
func (all *checked) printStore(e *tool.Env, r *config.Report) {
	works, access := slices.Contains(all.StoreWorks, r.File), all.StoreAccess[r.File]
	if works || access != nil {
		e.Println("\nRemote storage")
	}
	if works {
		tested := "written, read and deleted"
		if !r.Broker().HighwaterRemoteDeletionsEnable() { // it passes without the right to delete
			tested = "written and read"
		}
		e.Printf("  ok  An object was %s.\n", tested)
	}
	if access != nil {
		e.Printf("      %s\n", access)
	}
}

// explainProbeFailure gives only advice if the broker can do its work without the step.
func explainProbeFailure(f objstore.ProbeFailure, deletes bool) config.Finding {
	what := fmt.Sprintf("%s: %v", f.Step, f.Err)
	fix := "Check that the bucket or directory exists and can be reached, and that the node's user may write, read, list and delete in it. Run this with that user and its variables."
	if f.Permission != "" {
		fix = "Give the broker the permission " + f.Permission + ", and check that no policy denies it."
	}
	switch {
	case errors.As(f.Err, new(x509.UnhandledCriticalExtension)):
		return config.Finding{Level: config.LevelMistake, Text: "The remote store's certificate was refused: " + what,
			Fix: "It or one of its authorities has a critical extension that is not supported here, such as a constraint on directory names. Give the store a certificate from another authority."}
	case errors.As(f.Err, new(*tls.CertificateVerificationError)):
		return config.Finding{Level: config.LevelMistake, Text: "The remote store's certificate was refused: " + what,
			Fix: "Check its authority, names and dates. Run this with the node's variables."}
	case f.Step == objstore.StepDelete && !deletes:
		return config.Finding{Level: config.LevelAdvice, Text: "The test's objects stay in the remote store: " + what,
			Fix: "This node deletes nothing, so it needs no right to. Remove the objects named highwater-probe-* with other credentials."}
	case f.Step == objstore.StepListUploads, f.Step == objstore.StepAbort:
		if f.Permission == "" {
			fix = "Make sure that a lifecycle rule has AbortIncompleteMultipartUpload."
		}
		return config.Finding{Level: config.LevelAdvice, Text: "The broker can't remove the parts of interrupted uploads: " + what, Fix: fix}
	}
	return config.Finding{Level: config.LevelMistake, Text: "The remote store does not work: " + what, Fix: fix}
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
