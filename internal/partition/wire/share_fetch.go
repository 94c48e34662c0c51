package wire

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/transport/rpc"
)

// AppendShareFetch encodes a ShareFetch response of version 1 or 2. The records come from sources,
// which has one entry per partition, in order. An entry is nil if the partition has no records.
func AppendShareFetch(out *rpc.Response, resp *kmsg.ShareFetchResponse, sources []rpc.Source) {
	const noTags = 0
	b := appendError(AppendInt32(out.Buf, resp.ThrottleMillis), resp.ErrorCode, resp.ErrorMessage)
	b = appendArrayLen(AppendInt32(b, resp.AcquisitionLockTimeoutMillis), true, len(resp.Topics))
	for _, t := range resp.Topics {
		b = appendArrayLen(append(b, t.TopicID[:]...), true, len(t.Partitions))
		for _, p := range t.Partitions {
			b = appendError(AppendInt32(b, p.Partition), p.ErrorCode, p.ErrorMessage)
			b = appendError(b, p.AcknowledgeErrorCode, p.AcknowledgeErrorMessage)
			b = append(AppendInt32(AppendInt32(b, p.CurrentLeader.LeaderID), p.CurrentLeader.LeaderEpoch), noTags)
			if s := sources[0]; s == nil {
				b = appendArrayLen(b, true, 0)
			} else {
				b = appendArrayLen(b, true, s.Len())
				out.Buf = b
				out.AppendSource(s)
			}
			sources = sources[1:]
			b = appendArrayLen(b, true, len(p.AcquiredRecords))
			for _, a := range p.AcquiredRecords {
				b = append(appendInt16(appendInt64(appendInt64(b, a.FirstOffset), a.LastOffset), a.DeliveryCount), noTags)
			}
			b = append(b, noTags)
		}
		b = append(b, noTags)
	}
	b = appendArrayLen(b, true, len(resp.NodeEndpoints))
	for _, n := range resp.NodeEndpoints {
		b = AppendInt32(AppendCompact(AppendInt32(b, n.NodeID), n.Host), n.Port)
		b = append(appendNullable(b, true, n.Rack), noTags)
	}
	out.Buf = append(b, noTags)
}

func appendError(b []byte, code int16, message *string) []byte {
	return appendNullable(appendInt16(b, code), true, message)
}
