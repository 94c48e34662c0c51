package controller

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// Activate returns the records that a new controller must write first.
//
// If the log has no metadata.version yet, the cluster has just been formatted. The controller then
// writes the records of the first checkpoint: feature levels and SCRAM credentials. If there is no
// such checkpoint, as with a log from before Kafka 4, it writes the latest metadata.version. If the
// metadata.version supports transactions, all of this is a single transaction so that a crash
// halfway leaves nothing behind. If eligible leader replicas are enabled, it also sets the
// cluster's min.insync.replicas.
//
// inTransaction is set if the previous controller left a metadata transaction open. The image
// passed to New is then the state before that transaction. Activate aborts the transaction first.
// Otherwise everything written after it would remain invisible on every node.
func (c *Controller) Activate(inTransaction bool, bootstrap []Record) (Result, error) {
	if inTransaction {
		if err := c.delta.Replay(c.delta.At(), schema.NewBeginTransactionRecord()); err != nil {
			return Result{}, err
		}
	}
	if c.Image().MetadataVersion() != 0 {
		return c.activateOld()
	}
	if len(bootstrap) == 0 {
		bootstrap = []Record{{&schema.FeatureLevelRecord{Name: metadata.MetadataVersionFeature, FeatureLevel: int16(metadata.LatestProductionVersion)}, 0}}
	}
	var version metadata.Version
	elr, minISR := false, false
	for _, r := range bootstrap {
		switch r := r.Message.(type) {
		case *schema.FeatureLevelRecord:
			switch r.Name {
			case metadata.MetadataVersionFeature:
				version = metadata.Version(r.FeatureLevel)
			case metadata.EligibleLeaderReplicasVersionFeature:
				elr = r.FeatureLevel > 0
			}
		case *schema.ConfigRecord:
			minISR = minISR || (r.Name == minISRKey && r.ResourceName == "" && metadata.ResourceType(r.ResourceType) == metadata.ResourceBroker)
		}
	}
	if version == 0 {
		return Result{}, errors.New("the first checkpoint has no metadata.version")
	}
	if !version.Known() {
		return Result{}, fmt.Errorf("the first checkpoint has metadata.version %d, which this release does not support", version)
	}
	migration, err := c.Migration.begin(version)
	if err != nil {
		return Result{}, err
	}
	var records []Record
	transaction := version.Facts().MetadataTransactionSupported
	if transaction {
		if c.delta.InTransaction() {
			records = append(records, Record{&schema.AbortTransactionRecord{Reason: new("Controller failover")}, 0})
		}
		records = append(records, Record{&schema.BeginTransactionRecord{Name: new("Bootstrap records")}, 0})
	}
	records = slices.Concat(records, bootstrap, migration)
	if elr && !minISR {
		records = append(records, c.elrSafety()...)
	}
	if transaction {
		records = append(records, Record{&schema.EndTransactionRecord{}, 0})
	}
	return Result{Records: records, Atomic: len(records) <= MaxRecords}, nil
}

func (c *Controller) activateOld() (Result, error) {
	var records []Record
	if c.delta.InTransaction() {
		if v := c.Image().MetadataVersion(); !v.Facts().MetadataTransactionSupported {
			return Result{}, fmt.Errorf("the metadata log has an open transaction, which metadata.version %s does not support", v)
		}
		records = append(records, Record{&schema.AbortTransactionRecord{Reason: new("Controller failover")}, 0})
	}
	return Result{Records: records, Atomic: true}, nil
}
