package api

// PushTelemetry, version 0 (KIP-714). A client sends its metrics. The response doesn't wait until
// they have been exported.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/insight/telemetry"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// PushTelemetry handles API 72.
func (t *Telemetry) PushTelemetry(r *rpc.Request) *rpc.Pending {
	var req kmsg.PushTelemetryRequest
	if !decode(r, &req) {
		return nil
	}
	client := telemetryClient(r, req.ClientInstanceID)
	push := telemetry.Push{SubscriptionID: req.SubscriptionID, Terminating: req.Terminating, Compression: req.CompressionType, Size: len(req.Metrics)}
	var err error
	t.withRegistry(func() { err = t.registry.Push(r.Now, client, push) })
	resp := kmsg.NewPtrPushTelemetryResponse()
	resp.ErrorCode = kerr.Code(err)
	if err == nil && len(req.Metrics) > 0 {
		if err = t.export(client, &req); err != nil {
			resp.ErrorCode = kerr.InvalidRecord.Code // in Kafka even if decompression yields too much
		}
	}
	t.count(err)
	respond(r, resp)
	return nil
}

func (t *Telemetry) export(client *telemetry.Client, req *kmsg.PushTelemetryRequest) (err error) {
	metrics := req.Metrics
	if compression := codec.Type(req.CompressionType); compression != codec.None {
		if metrics, err = codec.Decompress(nil, compression, metrics, t.opts.MaxBytes); err != nil {
			return err
		}
	}
	if metrics, err = telemetry.Label(metrics, client.Labels(t.opts.ID), t.opts.MaxBytes); len(metrics) > 0 {
		t.opts.Export(metrics)
	}
	return err
}

func (t *Telemetry) count(result error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case result == nil:
		t.counts.Accepted++
	case errors.Is(result, kerr.ThrottlingQuotaExceeded):
		t.counts.Throttled++
	case errors.Is(result, kerr.UnknownSubscriptionID):
		t.counts.UnknownSubscription++
	case errors.Is(result, kerr.TelemetryTooLarge), errors.Is(result, codec.ErrTooLarge):
		t.counts.TooLarge++
	default:
		t.counts.Invalid++
	}
}
