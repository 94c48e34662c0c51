package mirroring

import (
	"math"
	"strconv"

	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/mirror/mirrorloop"
	"github.com/highwater/highwater/internal/observe"
)

// scrape writes the metrics of all flows of a process.
type scrape struct {
	*observe.Writer
	flows []mirrorloop.FlowStats
}

func writeMetrics(w *observe.Writer, flows []mirrorloop.FlowStats) {
	s := scrape{w, flows}
	s.copies()
	s.checkpoints()
	s.workers()
	s.own()
	w.Process(w.Beans("kafka.server", "KafkaServer"))
}

func (s scrape) flow(f *mirrorloop.FlowStats) []observe.Labels {
	return []observe.Labels{s.Label("source", f.Source), s.Label("target", f.Target)}
}

// quoted returns a label as JMX shows a value with '>' in it. Dashboards match the quotes.
func (s scrape) quoted(name, value string) observe.Labels { return s.Label(name, `"`+value+`"`) }

// summaries writes the last value, the mean, the minimum and the maximum. each visits all series.
func summaries(b observe.Beans, name string, each func(sample func(mirrorloop.Summary, []observe.Labels))) {
	for _, part := range []struct {
		suffix string
		of     func(mirrorloop.Summary) float64
	}{
		{"", func(v mirrorloop.Summary) float64 { return v.Last }},
		{"-avg", mean},
		{"-min", func(v mirrorloop.Summary) float64 { return v.Min }},
		{"-max", func(v mirrorloop.Summary) float64 { return v.Max }},
	} {
		family := b.Gauge(name + part.suffix)
		each(func(v mirrorloop.Summary, labels []observe.Labels) {
			if v.Count == 0 && part.suffix != "" {
				family.Float(math.NaN(), labels...)
			} else {
				family.Float(part.of(v), labels...)
			}
		})
	}
}

// mean is NaN without values, as in Kafka.
func mean(v mirrorloop.Summary) float64 { return v.Sum / float64(v.Count) }

func (s scrape) copies() {
	each := func(sample func(*mirrorloop.PartitionStats, []observe.Labels)) {
		for _, f := range s.flows {
			for i, p := range f.Partitions {
				sample(&f.Partitions[i], append(s.flow(&f), s.Partition(f.Remote(p.Topic), p.Partition)))
			}
		}
	}
	b := s.Beans("kafka.connect.mirror", mirror.SourceConnector)
	gauge := func(name string, value func(*mirrorloop.PartitionStats) float64) {
		family := b.Gauge(name)
		each(func(p *mirrorloop.PartitionStats, labels []observe.Labels) { family.Float(value(p), labels...) })
	}
	gauge("record-count", func(p *mirrorloop.PartitionStats) float64 { return float64(p.Records) })
	gauge("record-rate", func(p *mirrorloop.PartitionStats) float64 { return p.RecordRate })
	gauge("byte-count", func(p *mirrorloop.PartitionStats) float64 { return float64(p.Bytes) })
	gauge("byte-rate", func(p *mirrorloop.PartitionStats) float64 { return p.ByteRate })
	summaries(b, "record-age-ms", func(sample func(mirrorloop.Summary, []observe.Labels)) {
		each(func(p *mirrorloop.PartitionStats, labels []observe.Labels) { sample(p.Age, labels) })
	})
	summaries(b, "replication-latency-ms", func(sample func(mirrorloop.Summary, []observe.Labels)) {
		each(func(p *mirrorloop.PartitionStats, labels []observe.Labels) { sample(p.Latency, labels) })
	})
	lag := s.Gauge("kafka_consumer_fetch_manager_records_lag", "kafka.consumer:type=consumer-fetch-manager-metrics records-lag")
	for _, f := range s.flows {
		for _, p := range f.Partitions {
			if p.Lag >= 0 {
				lag.Int(p.Lag, s.quoted("clientid", f.ConsumerID), s.Partition(p.Topic, p.Partition))
			}
		}
	}
}

func (s scrape) checkpoints() {
	summaries(s.Beans("kafka.connect.mirror", mirror.CheckpointConnector), "checkpoint-latency-ms", func(sample func(mirrorloop.Summary, []observe.Labels)) {
		for _, f := range s.flows {
			for key, latency := range f.CheckpointLatency {
				sample(latency, append(s.flow(&f), s.Label("group", key.Group), s.Partition(key.Topic, key.Partition)))
			}
		}
	})
}

// workers writes the metrics of Kafka Connect and its clients, with the names of Strimzi's rules.
func (s scrape) workers() {
	var connectors, tasks, rebalancing int64
	for _, f := range s.flows {
		c, t := assigned(&f)
		connectors, tasks = connectors+c, tasks+t
		if f.Task == nil {
			rebalancing = 1
		}
	}
	s.Gauge("kafka_connect_worker_connector_count", "kafka.connect:type=connect-worker-metrics connector-count").Int(connectors)
	s.Gauge("kafka_connect_worker_task_count", "kafka.connect:type=connect-worker-metrics task-count").Int(tasks)
	s.Gauge("kafka_connect_worker_rebalance_rebalancing", "kafka.connect:type=connect-worker-rebalance-metrics rebalancing").Int(rebalancing)
	family := s.Gauge("kafka_connect_coordinator_assigned_connectors", "kafka.connect:type=connect-coordinator-metrics assigned-connectors")
	for _, f := range s.flows {
		c, _ := assigned(&f)
		family.Int(c, s.quoted("clientid", f.String()))
	}
	family = s.Gauge("kafka_connect_coordinator_assigned_tasks", "kafka.connect:type=connect-coordinator-metrics assigned-tasks")
	for _, f := range s.flows {
		_, t := assigned(&f)
		family.Int(t, s.quoted("clientid", f.String()))
	}
	copying := func(family *observe.Family, sample func(f *mirrorloop.FlowStats) (float64, []observe.Labels)) {
		for _, f := range s.flows {
			if f.Enabled && f.Task != nil && !f.Task.StandsBy() {
				value, labels := sample(&f)
				family.Float(value, labels...)
			}
		}
	}
	type flow = *mirrorloop.FlowStats
	client := func(id string) []observe.Labels { return []observe.Labels{s.quoted("clientid", id)} }
	task := func(f flow) []observe.Labels {
		return []observe.Labels{s.quoted("connector", f.String()+"."+mirror.SourceConnector), s.Label("task", strconv.Itoa(f.Task.Index))}
	}
	copying(s.Gauge("kafka_connect_worker_connector_failed_task_count", "kafka.connect:type=connect-worker-metrics connector-failed-task-count"),
		func(f flow) (float64, []observe.Labels) { return map[bool]float64{true: 1}[f.Failed], task(f)[:1] })
	copying(s.Gauge("kafka_connect_connector_status", "kafka.connect:type=connector-metrics status"), func(f flow) (float64, []observe.Labels) {
		return 1, append(task(f)[:1], s.Label("status", map[bool]string{true: "running", false: "failed"}[f.Problem == nil]))
	})
	copying(s.Counter("kafka_consumer_incoming_byte_total", "kafka.consumer:type=consumer-metrics incoming-byte-total"),
		func(f flow) (float64, []observe.Labels) { return float64(f.BytesIn), client(f.ConsumerID) })
	copying(s.Counter("kafka_producer_outgoing_byte_total", "kafka.producer:type=producer-metrics outgoing-byte-total"),
		func(f flow) (float64, []observe.Labels) { return float64(f.BytesOut), client(f.ProducerID) })
	copying(s.Gauge("kafka_producer_buffer_available_bytes", "kafka.producer:type=producer-metrics buffer-available-bytes"),
		func(f flow) (float64, []observe.Labels) { return float64(f.BufferFree), client(f.ProducerID) })
	copying(s.Gauge("kafka_connect_connector_task_offset_commit_avg_time_ms", "kafka.connect:type=connector-task-metrics offset-commit-avg-time-ms"),
		func(f flow) (float64, []observe.Labels) { return mean(f.SaveTime), task(f) })
	copying(s.Gauge("kafka_connect_source_task_source_record_active_count", "kafka.connect:type=source-task-metrics source-record-active-count"),
		func(f flow) (float64, []observe.Labels) { return float64(f.Active), task(f) })
}

// assigned returns the numbers of a flow's connectors and tasks in this process.
func assigned(f *mirrorloop.FlowStats) (connectors, tasks int64) {
	switch {
	case f.Task == nil || f.Task.StandsBy():
	case f.Task.Leads():
		return int64(len(f.Connectors())), int64(len(f.Connectors()))
	case f.Enabled:
		return 0, 1
	}
	return 0, 0
}

func (s scrape) own() {
	gaps := s.Counter("highwater_mirror_gaps_total", "Gaps between a source partition and its copy.")
	for _, f := range s.flows {
		for _, cause := range mirror.Causes {
			if f.Enabled {
				gaps.Int(f.Gaps[cause], append(s.flow(&f), s.Label("cause", string(cause)))...)
			}
		}
	}
	up := s.Gauge("highwater_mirror_source_up", "1 if the source cluster answers.")
	for _, f := range s.flows {
		if f.Enabled {
			up.Int(map[bool]int64{false: 1}[f.SourceDown], s.flow(&f)...)
		}
	}
	stopped := s.Gauge("highwater_mirror_stopped_partitions", "Partitions that are not copied because of a gap or an error.")
	for _, f := range s.flows {
		var n int64
		if f.Task != nil && f.Task.Leads() {
			n = int64(f.Waiting)
		}
		for _, p := range f.Partitions {
			if p.Stopped {
				n++
			}
		}
		if f.Enabled {
			stopped.Int(n, s.flow(&f)...)
		}
	}
}
