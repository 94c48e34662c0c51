package schema

import (
	"fmt"
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// Message is a kmsg request or response.
type Message interface {
	Key() int16
	GetVersion() int16
	AppendTo([]byte) []byte
	ReadFrom([]byte) error
}

// AppendMessage appends the body of a request or response, encoded like Kafka at the message's
// version. It calls Prepare. It appends nothing if a string or a list is too long for its field.
func AppendMessage(dst []byte, m Message) []byte {
	Prepare(m)
	n := len(dst)
	grown := m.AppendTo(dst)
	if len(grown) < n {
		return dst
	}
	if r, ok := m.(*kmsg.StopReplicaRequest); ok && r.Version == 4 {
		swapStopReplica(grown[n:], 4)
	}
	return grown
}

// maxDecoded limits the memory that a decoded request needs beyond its own size. Nested arrays and
// tagged fields could otherwise turn a request of 100 MB into 5 GB. The limit leaves room for an
// array of a million elements, the longest that Kafka accepts.
const maxDecoded = 256 << 20

// ReadRequest checks a request's body with CheckRequest and decodes it at r's version. Strings and
// byte slices are copied. Each string is a valid Text.
func ReadRequest(r kmsg.Request, body []byte) error {
	c, err := check(requestShapes[:], r.Key(), r.GetVersion(), body, "request")
	if err != nil {
		return err
	}
	if c.cost-len(body) > maxDecoded {
		return fmt.Errorf("%s request would need %d MB when decoded; send several smaller ones", APIs[r.Key()].Name, c.cost>>20)
	}
	err = readMessage(r, body)
	if c.notUTF8 {
		fixTexts(reflect.ValueOf(r))
	}
	return err
}

// ReadResponse checks a response's body with CheckResponse and decodes it at r's version.
func ReadResponse(r kmsg.Response, body []byte) error {
	if _, err := CheckResponse(r.Key(), r.GetVersion(), body); err != nil {
		return err
	}
	return readMessage(r, body)
}

func readMessage(m Message, body []byte) error {
	if r, ok := m.(*kmsg.StopReplicaRequest); ok && r.Version == 4 {
		body = append([]byte(nil), body...)
		swapStopReplica(body, 1)
	}
	if err := m.ReadFrom(body); err != nil {
		return fmt.Errorf("API key %d version %d: %w", m.Key(), m.GetVersion(), err)
	}
	return nil
}

// swapStopReplica swaps controllerEpoch (four bytes) and isKRaftController (one byte). The flag
// comes first in Kafka, while the epoch comes first in kmsg. n is the length of the field that
// currently comes first.
func swapStopReplica(body []byte, n int) {
	const at, both = 4, 5 // the position after controllerId, and the combined length of the fields
	if len(body) < at+both {
		return
	}
	var b [both]byte
	k := copy(b[:], body[at+n:at+both])
	copy(b[k:], body[at:at+n])
	copy(body[at:], b[:])
}

// Prepare resets the tagged fields that don't exist in m's version. kmsg writes every tagged field
// that is not at its default, but Kafka rejects the whole message if it contains a tagged field
// from another version. Therefore call Prepare before encoding a kmsg message for a peer, or use
// AppendMessage, which does so.
func Prepare(m Message) {
	v := m.GetVersion()
	switch m := m.(type) {
	case *kmsg.ProduceResponse:
		if v >= 10 {
			return
		}
		m.Brokers = nil
		for i := range m.Topics {
			for j := range m.Topics[i].Partitions {
				m.Topics[i].Partitions[j].CurrentLeader.Default()
				m.Topics[i].Partitions[j].CurrentLeader.UnknownTags = kmsg.Tags{}
			}
		}
	case *kmsg.FetchRequest:
		if v < 15 {
			m.ReplicaState = kmsg.NewFetchRequestReplicaState()
		}
		if v >= 18 {
			return
		}
		for i := range m.Topics {
			for j := range m.Topics[i].Partitions {
				p := &m.Topics[i].Partitions[j]
				p.HighWatermark = math.MaxInt64
				if v < 17 {
					p.ReplicaDirectoryID = [16]byte{}
				}
			}
		}
	case *kmsg.FetchResponse:
		if v < 16 {
			m.Brokers = nil
		}
	case *kmsg.VoteResponse:
		if v < 1 {
			m.NodeEndpoints = nil
		}
	case *kmsg.FetchSnapshotRequest:
		if v >= 1 {
			return
		}
		for i := range m.Topics {
			for j := range m.Topics[i].Partitions {
				m.Topics[i].Partitions[j].ReplicaDirectoryID = [16]byte{}
			}
		}
	case *kmsg.FetchSnapshotResponse:
		if v < 1 {
			m.NodeEndpoints = nil
		}
	case *kmsg.BrokerHeartbeatRequest:
		if v < 1 {
			m.OfflineLogDirs = nil
		}
		if v < 2 {
			m.CordonedLogDirs = nil
		}
	case *kmsg.UpdateMetadataRequest:
		if v < 8 {
			var others kmsg.Tags
			m.UnknownTags.Each(func(tag uint32, b []byte) {
				if tag != updateMetadataType {
					others.Set(tag, b)
				}
			})
			m.UnknownTags = others
		}
	}
}

// updateMetadataType is the tag of UpdateMetadata's type, which kmsg doesn't support (3.x only).
const updateMetadataType = 0

// InitProducerIDRequest is kmsg's request with support for version 6, which is unstable in 4.4
// (two-phase commit, KIP-939).
type InitProducerIDRequest struct {
	kmsg.InitProducerIDRequest
	Enable2PC       bool
	KeepPreparedTxn bool
}

// MaxVersion returns 6.
func (*InitProducerIDRequest) MaxVersion() int16 { return 6 }

// ResponseKind returns an empty response of the same version.
func (r *InitProducerIDRequest) ResponseKind() kmsg.Response {
	p := new(InitProducerIDResponse)
	p.Default()
	p.Version = r.Version
	p.OngoingTxnProducerID, p.OngoingTxnProducerEpoch = -1, -1
	return p
}

// AppendTo encodes the body.
func (r *InitProducerIDRequest) AppendTo(dst []byte) []byte {
	if r.Version < 6 {
		return r.InitProducerIDRequest.AppendTo(dst)
	}
	w := writer{dst: dst}
	w.nullString(r.TransactionalID, true, true, "transactionalId")
	w.int32(r.TransactionTimeoutMillis)
	w.int64(r.ProducerID)
	w.int16(r.ProducerEpoch)
	w.bool(r.Enable2PC)
	w.bool(r.KeepPreparedTxn)
	return appendTags(w.dst, &r.UnknownTags)
}

// ReadFrom decodes the body.
func (r *InitProducerIDRequest) ReadFrom(src []byte) error {
	if r.Version < 6 {
		r.Enable2PC, r.KeepPreparedTxn = false, false
		return r.InitProducerIDRequest.ReadFrom(src)
	}
	b := Reader{src: src}
	r.TransactionalID = b.NullString(true, true)
	r.TransactionTimeoutMillis = b.Int32()
	r.ProducerID, r.ProducerEpoch = b.Int64(), b.Int16()
	r.Enable2PC, r.KeepPreparedTxn = b.Bool(), b.Bool()
	r.UnknownTags = readTags(&b)
	return b.err
}

// InitProducerIDResponse is kmsg's response with support for version 6.
type InitProducerIDResponse struct {
	kmsg.InitProducerIDResponse
	OngoingTxnProducerID    int64
	OngoingTxnProducerEpoch kafka.ProducerEpoch
}

// MaxVersion returns 6.
func (*InitProducerIDResponse) MaxVersion() int16 { return 6 }

// RequestKind returns an empty request of the same version.
func (r *InitProducerIDResponse) RequestKind() kmsg.Request {
	q := new(InitProducerIDRequest)
	q.Default()
	q.Version = r.Version
	return q
}

// AppendTo encodes the body.
func (r *InitProducerIDResponse) AppendTo(dst []byte) []byte {
	if r.Version < 6 {
		return r.InitProducerIDResponse.AppendTo(dst)
	}
	w := writer{dst: dst}
	w.int32(r.ThrottleMillis)
	w.int16(r.ErrorCode)
	w.int64(r.ProducerID)
	w.int16(r.ProducerEpoch)
	w.int64(r.OngoingTxnProducerID)
	w.int16(r.OngoingTxnProducerEpoch)
	return appendTags(w.dst, &r.UnknownTags)
}

// ReadFrom decodes the body.
func (r *InitProducerIDResponse) ReadFrom(src []byte) error {
	if r.Version < 6 {
		r.OngoingTxnProducerID, r.OngoingTxnProducerEpoch = 0, -1
		return r.InitProducerIDResponse.ReadFrom(src)
	}
	b := Reader{src: src}
	r.ThrottleMillis, r.ErrorCode = b.Int32(), b.Int16()
	r.ProducerID, r.ProducerEpoch = b.Int64(), b.Int16()
	r.OngoingTxnProducerID, r.OngoingTxnProducerEpoch = b.Int64(), b.Int16()
	r.UnknownTags = readTags(&b)
	return b.err
}

func appendTags(dst []byte, t *kmsg.Tags) []byte {
	return t.AppendEach(appendUvarint(dst, uint32(t.Len())))
}

func readTags(b *Reader) (t kmsg.Tags) {
	for _, raw := range b.tags(nil) {
		t.Set(raw.Tag, raw.Data)
	}
	return t
}

// RequestForKey returns an empty request for an API and version. It returns nil if no listener
// can serve them.
func RequestForKey(key, version int16) kmsg.Request {
	a := LookupAPI(key)
	if a == nil || version < a.Oldest() || version > a.MaxUnstable {
		return nil
	}
	var r kmsg.Request
	if key == initProducerID {
		r = new(InitProducerIDRequest)
		r.(*InitProducerIDRequest).Default()
	} else {
		r = kmsg.RequestForKey(key)
	}
	r.SetVersion(version)
	return r
}

const initProducerID = 22
