package serve

import (
	"context"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/partition/storeconf"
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
	if err := store.Probe(ctx); err != nil {
		return fail("The remote store does not work: "+err.Error(),
			"Check that the bucket or directory exists and can be reached, and that the node's user may write, read and delete in it. Run this with that user and its variables.")
	}
	return true
}
