package storeconf

import (
	"io/fs"
	"math"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/aiven"
)

// The classes that are built in.
const (
	managerClass = "io.aiven.kafka.tieredstorage.RemoteStorageManager"
	s3Class      = "io.aiven.kafka.tieredstorage.storage.s3.S3Storage"
	dirClass     = "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage"
)

// Open returns a node's remote store, or nil if the node is no broker or has tiered storage off. An
// error wraps a *config.RefuseError, and the reason why a file couldn't be read. The store is also
// an io.Closer.
func Open(cfg *config.Broker, b budget.Budgets) (tiered.Store, error) {
	s, err := openWithin(cfg, b)
	if s == nil {
		return nil, err
	}
	return s, nil
}

// OpenObjects is Open for tools that examine the objects. They get the budgets of a small machine.
func OpenObjects(cfg *config.Broker) (*aiven.Store, error) {
	return openWithin(cfg, budget.Of(budget.Machine{Cores: runtime.GOMAXPROCS(0)}, cfg))
}

func openWithin(cfg *config.Broker, b budget.Budgets) (*aiven.Store, error) {
	if !cfg.IsBroker || !cfg.RemoteLogStorageSystemEnable() {
		return nil, nil
	}
	const catalogKey = "remote.log.metadata.manager.class.name"
	k := &keys{}
	k.supported("remote.log.storage.manager.class.name", cfg.RemoteLogStorageManagerClassName(), managerClass)
	k.supported(catalogKey, cfg.RemoteLogMetadataManagerClassName(), config.BrokerTable.Lookup(catalogKey).Default)

	k.prefix, k.values = cfg.RemoteLogStorageManagerImplPrefix(), cfg.RemoteStoreKeys()
	if format := k.text("segment.format"); format != "" {
		k.supported("segment.format", format, "kafka")
	}
	backend := k.text("storage.backend.class")
	k.supported("storage.backend.class", backend, s3Class, dirClass)
	opt := k.objectOptions()
	opt.Decoders = b.Decoders
	var bucket objstore.Bucket
	if backend == s3Class {
		bucket = k.s3(b)
	} else {
		bucket = objstore.NewDir(k.root(cfg))
		if !fs.ValidPath(opt.Prefix + "topic") {
			k.fail("key.prefix", "is not a plain path below storage.root", "Move its directories to the end of storage.root, so that the files keep their paths.")
		}
	}
	k.refuseUnread()
	if k.err != nil {
		return nil, k.err
	}
	return aiven.New(bucket, opt), nil
}

// root returns the directory of the objects. In a log directory, they would fail the next start.
func (k *keys) root(cfg *config.Broker) string {
	root := k.required("storage.root", "a directory that all brokers share")
	for _, dir := range cfg.LogDirs {
		if rel, err := filepath.Rel(dir, root); err == nil && filepath.IsLocal(rel) {
			k.fail("storage.root", "is in the log directory "+dir, "Name a directory outside of it that all brokers share, and move any objects there.")
		}
	}
	return root
}

// supported refuses a plug-in or format other than the given ones.
func (k *keys) supported(key, value string, builtIn ...string) {
	switch choices := strings.Join(builtIn, " or "); {
	case value == "":
		k.fail(key, "is not set, but tiered storage needs it", "Set it to "+choices+".")
	case !slices.Contains(builtIn, value):
		k.fail(key, "is "+value+", which Highwater's tiered storage does not support",
			"If a topic has remote.storage.enable=true, keep this broker on Kafka and leave the key as it is: with another value, the remote records can't be read. Otherwise set it to "+choices+".")
	}
}

const uploadRateKey = "upload.rate.limit.bytes.per.second"

func (k *keys) chunkSize() int64 { return k.number("chunk.size", 0, 1, math.MaxInt32/2) }

func (k *keys) objectOptions() aiven.Options {
	k.required("chunk.size", "4194304, the advised size")
	opt := aiven.Options{
		Prefix:         k.text("key.prefix"),
		MaskPrefix:     k.flag("key.prefix.mask", false),
		ChunkSize:      int(k.chunkSize()),
		UploadRate:     k.number(uploadRateKey, 0, 1<<20, 1e9),
		Compress:       k.flag("compression.enabled", false),
		SkipCompressed: k.flag("compression.heuristic.enabled", false),
	}
	opt.KeyPairs, opt.EncryptWith = k.encryption()
	if opt.SkipCompressed && !opt.Compress {
		k.fail("compression.heuristic.enabled", "needs compression.enabled=true", "Enable both, or neither.")
	}
	if (opt.Compress || opt.EncryptWith != "") && (opt.ChunkSize < aiven.MinChunkSize || opt.ChunkSize > aiven.MaxChunkSize) {
		k.fail("chunk.size", "must be between 512 bytes and 128 MiB with compression or encryption",
			"If segments were uploaded with this size, keep this broker on Kafka until they have expired. Use 4194304 for new ones.")
	}
	const fieldsKey = "custom.metadata.fields.include"
	fields := []string{aiven.CustomSize: "REMOTE_SIZE", aiven.CustomPrefix: "OBJECT_PREFIX", aiven.CustomKey: "OBJECT_KEY"}
	for _, field := range k.list(fieldsKey) {
		if i := slices.Index(fields, field); i >= 0 {
			opt.Custom[i] = true
		} else {
			k.fail(fieldsKey, "has the unknown field "+field, "Choose from "+strings.Join(fields, ", ")+".")
		}
	}
	return opt
}
