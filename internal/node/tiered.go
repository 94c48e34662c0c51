package node

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/tiered/storeconf"
	"github.com/highwater/highwater/internal/tiered/tieredloop"
)

// tiers is a broker's tiered storage. The zero value has none, and starts nothing.
type tiers struct {
	loop     *tieredloop.Loop
	manager  *remote.Manager
	store    tiered.Store
	timeouts api.RemoteTimeouts
	log      *slog.Logger
	warned   atomic.Bool
}

// tierOptions reads the settings of tiered storage. It contacts nobody. store replaces the
// configured one, unless it is nil.
func tierOptions(c *config.Broker, store tiered.Store, b budget.Budgets) (o tieredloop.Options, key string, err error) {
	var bad *config.Error
	if o.Catalog, bad = tieredloop.ReadCatalogSettings(c); bad != nil {
		return o, bad.Key, &StartError{Class: bad.Class, Text: bad.Text}
	}
	o.Store, o.MaxCopiers = store, b.Copiers(storeconf.UploadMemory(c))
	if store == nil {
		o.Store, err = storeconf.Open(c, b)
	}
	if r, ok := errors.AsType[*config.RefuseError](err); ok {
		return o, r.Key, &StartError{Class: config.ConfigException, Text: r.Text, Hint: r.Hint, Err: err}
	}
	return o, "", err
}

func (t *tiers) create(n *Node) error {
	t.log = logging.Named(n.log, logging.Tiers)
	budgets := n.budgets()
	o, _, err := tierOptions(n.static, n.opts.RemoteStore, budgets)
	if err != nil || o.Store == nil {
		return err
	}
	if store, ok := o.Store.(interface{ WarnTo(*slog.Logger) }); ok {
		store.WarnTo(t.log)
	}
	o.ID, o.Config, o.Replicas = n.id, n.Config, func() *replica.Set { return n.broker.replicas }
	deletes := n.static.HighwaterRemoteDeletionsEnable()
	if !deletes {
		t.log.Warn("this broker deletes no remote segments, because highwater.remote.deletions.enable is false")
	}
	o.HoldsDeletions = func(image *metadata.Image) bool { return !deletes || controller.HoldsDeletions(image) }
	o.Send, o.Ask, o.NewID, o.Log = n.brokerSender(forCatalog), n.ask, func() kafka.UUID { return newSegmentID(n) }, t.log
	o.NeverDeletes, o.Cluster = !deletes, func() string { return n.dirs.identity.clusterID }
	o.MetadataTime = func(offset kafka.Offset) int64 { return n.quorum.TimestampAt(offset) }
	o.RecoveryEpochStep = raft.RecoveryEpochStep
	o.OfOriginal = func(id kafka.UUID, leader kafka.LeaderEpoch) bool { return isOfOriginal(n, id, leader) }
	o.Cache, o.FS = n.static.RemoteCache(), n.opts.FS
	o.Cache.MemoryBytes, o.ResponseBytes = budgets.RemoteCache, budgets.RemoteResponses
	t.loop = tieredloop.New(o)
	t.manager, t.store = t.loop.Manager, o.Store
	t.configure(budgets)
	return nil
}

// configure follows the key for reader threads.
func (t *tiers) configure(b budget.Budgets) {
	if t.manager == nil {
		return
	}
	t.manager.SetCacheMemory(b.RemoteCache)
}

// update must be called after a replica's role has changed.
func (t *tiers) update(r *replica.Replica) {
	switch {
	case t.manager != nil && r.Log().Config().Tier.WasOn: // its cleaner waits for a round
		t.manager.Wake()
	case !r.Log().Tier().On():
	case t.manager != nil:
		t.manager.Wake()
	case t.log != nil && !t.warned.Swap(true):
		t.log.Warn("this broker has a tiered partition, but lacks remote.log.storage.system.enable=true; it neither uploads nor reads remote records, and may refuse its next start", "partition", r.Partition().String())
	}
}

func (t *tiers) start() {
	if t.loop != nil {
		t.loop.Start()
	}
}

func (t *tiers) stop() {
	if t.loop != nil {
		t.loop.Stop()
	}
	if c, ok := t.store.(io.Closer); ok {
		_ = c.Close() // it has nothing to write
	}
}

// refuseTiered returns an error if this broker couldn't serve the remote records of its replicas.
func (n *Node) refuseTiered(image *metadata.Image) error {
	if n.static.RemoteLogStorageSystemEnable() {
		catalog, _ := tieredloop.ReadCatalogSettings(n.static) // validate has checked them
		if err := catalog.Check(image); err != nil {
			return &StartError{Class: config.ConfigException, Text: err.Error(), Hint: "Set the key to the topic's number of partitions. If some were added, most segments that were uploaded before can't be found; their objects stay."}
		}
		return nil
	}
	var names []string
	for t := range image.Topics() {
		if remote.ModeOf(image, t.Name) != storage.TierOn {
			continue
		}
		for _, p := range t.Partitions() {
			if p.HasReplica(n.id) {
				names = append(names, t.Name)
				break
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	return &StartError{
		Class: config.ConfigException,
		Text:  fmt.Sprintf("remote.log.storage.system.enable is false, but this broker has replicas of topics with remote.storage.enable=true: %s", strings.Join(names, ", ")),
		Hint: "Their logs were not changed. Give this broker the settings for tiered storage that the cluster has used. To do without them, first move these topics to other brokers, " +
			"or delete their remote records with remote.storage.enable=false,remote.log.delete.on.disable=true.",
	}
}

// refuseStoredTiered calls refuseTiered with the metadata on the disk, before any file is changed.
// That reads the metadata a second time, so it is done only if there are signs of tiered
// storage. The check of the current metadata follows in any case, before the logs are opened.
func (n *Node) refuseStoredTiered() error {
	hasSigns := func(dir string) bool {
		return slices.ContainsFunc([]string{logfile.RemoteIndexCacheDir, "__remote_log_metadata-0"}, func(name string) bool {
			_, err := n.opts.FS.Stat(dir + "/" + name)
			return err == nil
		})
	}
	if !n.static.IsBroker || n.static.RemoteLogStorageSystemEnable() || !slices.ContainsFunc(n.static.LogDirs, hasSigns) {
		return nil
	}
	if image := storedImage(n.opts.FS, n.static); image != nil {
		return n.refuseTiered(image)
	}
	return nil // opening the metadata log reports it
}

func newSegmentID(n *Node) kafka.UUID {
	if pair.Of(n.Image()).Restore.FinishedAt != 0 {
		return tiered.SignID(randomUUID(), n.dirs.identity.clusterID)
	}
	return randomUUID()
}

// isOfOriginal recognizes the segments that newSegmentID hasn't signed. A topic that was created
// or adopted after the restore has none of the original's.
func isOfOriginal(n *Node, segment kafka.UUID, leader kafka.LeaderEpoch) bool {
	mayBeRestored := pair.Of(n.Image()).Restore.FinishedAt != 0 && leader >= standby.MinRestoredEpoch
	return mayBeRestored && !tiered.SignedBy(segment, n.dirs.identity.clusterID)
}
