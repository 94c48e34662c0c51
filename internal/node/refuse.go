package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/vfs"
)

// StartError explains why a node could not start, in Kafka's words, and how to fix it.
type StartError struct {
	Class string // name of the exception; "" means java.lang.RuntimeException
	Text  string
	// Fatal is what Kafka logs before the exception. "" means "Exiting Kafka due to fatal
	// exception".
	Fatal string
	Hint  string // how to fix it
	Err   error
}

func (e *StartError) Error() string { return e.Text }

func (e *StartError) Unwrap() error { return e.Err }

// refuseTiered returns an error if this broker has a replica of a topic with remote storage.
// Opening its log would truncate the leader epochs to the local segments, and Kafka could then no
// longer read the remote records.
func (n *Node) refuseTiered(image *metadata.Image) error {
	var names []string
	for t := range image.Topics() {
		value, _ := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}, "remote.storage.enable")
		if !strings.EqualFold(strings.TrimSpace(value), "true") {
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
		Text:  fmt.Sprintf("This version does not support tiered storage, but this broker has replicas of topics with remote.storage.enable=true: %s", strings.Join(names, ", ")),
		Hint: "Their logs were not changed. Run this broker with Kafka and remote.log.storage.system.enable=true. While it runs, move these topics to other brokers, " +
			"or delete their remote records with remote.storage.enable=false,remote.log.delete.on.disable=true.",
	}
}

// refuseStoredTiered calls refuseTiered with the metadata on the disk, before any file is changed.
// That reads the metadata a second time, so it is done only if Kafka has left signs of tiered
// storage. The check of the current metadata follows in any case, before the logs are opened.
func (n *Node) refuseStoredTiered() error {
	hasSigns := func(dir string) bool {
		return slices.ContainsFunc([]string{logfile.RemoteIndexCacheDir, "__remote_log_metadata-0"}, func(name string) bool {
			_, err := n.opts.FS.Stat(dir + "/" + name)
			return err == nil
		})
	}
	if !n.static.IsBroker || !slices.ContainsFunc(n.static.LogDirs, hasSigns) {
		return nil
	}
	if image := storedImage(n.opts.FS, n.static); image != nil {
		return n.refuseTiered(image)
	}
	return nil // opening the metadata log reports it
}

// storedImage returns the metadata on the disk, or nil if it can't be read. It changes nothing.
func storedImage(disk vfs.FS, c *config.Broker) *metadata.Image {
	delta, at := metadata.NewDelta(metadata.Empty()), metadata.Provenance{}
	var bad error
	err := raftloop.ScanStored(disk, c.MetadataLogDir, func(value []byte) {
		if at.Offset++; bad == nil {
			bad = delta.ReplayBytes(at, value)
		}
	})
	if err != nil || bad != nil {
		return nil
	}
	image, _ := delta.Apply()
	return image
}
