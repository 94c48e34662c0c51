package api

import (
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// checkInternal refuses records for a coordinator's topic that the coordinator couldn't decode. One
// such record would keep its partition from loading. Kafka doesn't check this. The batch must be
// valid.
func checkInternal(topic string, records []byte) error {
	var log schema.Log
	switch topic {
	case kafka.ConsumerOffsetsTopic:
		log = schema.LogGroup
	case kafka.TransactionStateTopic:
		log = schema.LogTransaction
	case kafka.ShareGroupStateTopic:
		log = schema.LogShare
	default:
		return nil
	}
	batch, _, err := record.Next(records)
	if err != nil || batch == nil || batch.Magic() < 2 {
		return kerr.InvalidRecord.With("Records for %s must be in a batch with magic version 2", topic)
	}
	reader := record.NewReader(batch)
	defer reader.Close()
	for n := 0; reader.Next(); n++ {
		x := reader.Record()
		key, err := schema.ReadKey(log, x.Key)
		if _, unknown := errors.AsType[*schema.VersionError](err); unknown {
			continue // coordinators skip it
		}
		if err == nil && x.Value != nil {
			_, _, err = schema.ReadValue(log, key.Info().ID, x.Value)
		}
		if err != nil {
			return kerr.InvalidRecord.With("The coordinator could not load record %d of this batch for %s: %v", n, topic, err)
		}
	}
	return reader.Err()
}
