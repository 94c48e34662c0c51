package maintain

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
)

func (t *tieredTool) rebuild() error {
	plan, err := t.Rebuild()
	if err != nil {
		return err
	}
	if t.restored != "" && plan.Foreign {
		plan.Left = append(plan.Left, "This cluster was restored from a backup. If the original has never used this prefix, --own-prefix also takes what Kafka or Highwater 0.4.0 has uploaded here.")
	}
	t.Env.Printf("The bucket has %s.\n", tool.Many(len(t.Stored), "segment"))
	t.section("Plan: write these entries to "+kafka.RemoteLogMetadata+":", plan.Steps)
	t.section("These stay in the bucket without an entry:", plan.Left)
	t.section("These can't be used. Restore their objects, or list their key pair in --config:", plan.Unusable)
	t.section("These partitions get no entries, because the bucket has two histories. One that has entries stays. Name all segments of the other with --leave-out:", plan.Conflicts)
	t.section("These partitions get no entries yet:", plan.Failed)
	t.section("These offsets stay unreadable, because the bucket and prefix in --config have no usable segment for them:", plan.Holes)
	orphans := t.reportOrphans()
	if plan.Entries == nil {
		t.Env.Println("There is no entry to write. Nothing was changed.")
	} else if err := t.confirm(); err != nil {
		return err
	} else if err := t.writeEntries(plan.Entries); err != nil {
		t.resume = "The command can be repeated."
		return fmt.Errorf("write to %s: %w", kafka.RemoteLogMetadata, err)
	}
	if !plan.Whole() || orphans {
		return tool.Exit(1)
	}
	return nil
}

// writeEntries writes the records that the uploads once wrote.
func (t *tieredTool) writeEntries(entries []*tiered.Segment) error {
	err := t.writeCatalog(entries, t.Catalog.Relisting)
	if err == nil {
		t.Env.Printf("Wrote the entries of %s.\n", tool.Many(len(entries), "segment"))
	}
	return err
}

// writeCatalog writes records about segments.
func (t *tieredTool) writeCatalog(entries []*tiered.Segment, valuesOf func(*tiered.Segment) ([][]byte, error)) error {
	const perRequest = 1000
	options, err := t.Admin.Config.ConnectionOptions()
	if err != nil {
		return err
	}
	// Producer ids need the controller. A repeated record does no harm.
	producer, err := kgo.NewClient(append(slices.Concat(options, client.PlainOptions(t.Admin.Config, io.Discard)),
		kgo.DefaultProduceTopic(kafka.RemoteLogMetadata), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer producer.Close()
	for some := range slices.Chunk(entries, perRequest) {
		var records []*kgo.Record
		for _, s := range some {
			values, err := valuesOf(s)
			if err != nil {
				return err
			}
			for _, v := range values {
				records = append(records, &kgo.Record{Partition: tiered.CatalogPartition(s.Partition, t.catalogParts), Value: v})
			}
		}
		ctx, cancel := context.WithTimeout(t.Env.Context, t.Admin.Timeout)
		err := producer.ProduceSync(ctx, records...).FirstErr()
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
