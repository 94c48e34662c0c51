package api

// ApiVersions, versions 0 to 5 (KIP-35, 511 client software and version fallback, 584 features;
// version 5 adds the cluster and node that the client intends to connect to).
//
// It is the first request on a connection and must be answered whatever its version. If we don't
// support that version, the response has version 0 and the error UNSUPPORTED_VERSION, and contains
// only the row that the client needs in order to retry.

import (
	"encoding/binary"
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// APIVersions handles ApiVersions on one kind of listener.
type APIVersions struct {
	// Table is the table to advertise. It includes this handler, so it must be set before the first
	// request.
	Table *rpc.Table
	// ClusterID and NodeID are this node's. If Compare is set, they are compared with the cluster
	// and node that a version 5 client intends to connect to. Kafka's controllers don't compare
	// them.
	ClusterID string
	NodeID    kafka.BrokerID
	Compare   bool
	// Pair may be nil. A client that follows a switch still names the other cluster of the pair.
	Pair Pair
	// Greet, if not nil, learns the client's library and the node that it means, or NoBroker. It
	// reports whether this node stands in for that one; see hints.go.
	Greet func(r *rpc.Request, software, version string, node kafka.BrokerID) (standsIn bool)
	// Features returns what this node supports and what the cluster has finalized. It is called for
	// each request in version 3 and later.
	Features func() Features
}

// Features contains the feature levels that ApiVersions reports, in response order. Kafka's order
// is that of a hash map and has no meaning.
type Features struct {
	Supported []SupportedFeature
	Finalized []FinalizedFeature
	// Epoch is the metadata offset that Finalized was read at. If it is -1, the offset is unknown,
	// and Finalized isn't sent.
	Epoch int64
	// Migrates tells a controller of Kafka 3.6 that this one can migrate from ZooKeeper.
	Migrates bool
}

// SupportedFeature is a feature with the levels that this node supports.
type SupportedFeature struct {
	Name     string
	Min, Max int16
}

// FinalizedFeature is a feature with the cluster's current level.
type FinalizedFeature struct {
	Name  string
	Level int16
}

var errAPIVersions = errors.New("cannot decode ApiVersions")

// Handle handles API 18.
func (a *APIVersions) Handle(r *rpc.Request) *rpc.Pending {
	own := a.Table.Lookup(18)
	if r.Version < own.Min || r.Version > own.Max {
		b := binary.BigEndian.AppendUint16(r.Response.Buf, uint16(kerr.UnsupportedVersion.Code))
		b = binary.BigEndian.AppendUint32(b, 1)
		r.Response.Buf = appendAPI(b, own)
		return nil
	}
	err := a.check(r)
	if errors.Is(err, errAPIVersions) {
		r.Response.Fail = err
		return nil
	}
	a.respond(r, kerr.Code(err))
	return nil
}

// check parses the request and returns an error if it is invalid.
func (a *APIVersions) check(r *rpc.Request) error {
	if r.Version < 3 {
		return nil
	}
	d := wire.Decode(r.Body)
	software, version := d.CompactBytes(false), d.CompactBytes(false)
	var cluster []byte
	node := int32(-1)
	if r.Version >= 5 {
		cluster = d.CompactBytes(true)
		node = d.Int32()
	}
	d.SkipTags()
	if d.Failed() {
		return errAPIVersions
	}
	if !softwareName(software) || !softwareName(version) || (cluster == nil) != (node == -1) {
		return kerr.InvalidRequest
	}
	compare := a.Compare && cluster != nil
	if compare && string(cluster) != a.ClusterID && !a.isPeer(string(cluster)) {
		return kerr.RebootstrapRequired
	}
	name, release := r.Conn.Software, r.Conn.SoftwareVersion
	if name != string(software) || release != string(version) {
		name, release = string(software), string(version)
	}
	standsIn := a.Greet != nil && a.Greet(r, name, release, kafka.BrokerID(node))
	if compare && node != int32(a.NodeID) && !standsIn {
		return kerr.RebootstrapRequired
	}
	r.Conn.Software, r.Conn.SoftwareVersion, r.Conn.NamesBroker = name, release, cluster != nil
	return nil
}

// softwareName checks a client's software name or version according to KIP-511. Letters, digits,
// dots and dashes are allowed, but the first and last characters must not be a dot or a dash.
func softwareName(s []byte) bool {
	for i, c := range s {
		switch {
		case (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9'):
		case (c == '-' || c == '.') && i > 0 && i < len(s)-1:
		default:
			return false
		}
	}
	return len(s) > 0
}

func (a *APIVersions) respond(r *rpc.Request, code int16) {
	flexible, throttled := r.Version >= 3, throttleTime(r)
	b := binary.BigEndian.AppendUint16(r.Response.Buf, uint16(code))
	n := 0
	if code == 0 {
		for _, row := range a.Table.APIs {
			if row != nil {
				n++
			}
		}
	}
	if flexible {
		b = wire.AppendUvarint(b, uint32(n+1))
	} else {
		b = binary.BigEndian.AppendUint32(b, uint32(n))
	}
	if n > 0 {
		for _, row := range a.Table.APIs {
			if row == nil {
				continue
			}
			b = appendAPI(b, row)
			if flexible {
				b = append(b, 0)
			}
		}
	}
	if r.Version >= 1 {
		b = binary.BigEndian.AppendUint32(b, uint32(throttled))
	}
	if flexible {
		var f Features
		if code == 0 && a.Features != nil {
			f = a.Features()
		} else {
			f.Epoch = -1
		}
		b = f.appendTags(b, r.Version)
	}
	r.Response.Buf = b
}

func appendAPI(b []byte, row *rpc.API) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(row.Key))
	b = binary.BigEndian.AppendUint16(b, uint16(row.Advertised))
	return binary.BigEndian.AppendUint16(b, uint16(row.Max))
}

// appendTags appends the tagged fields. Clients below version 4 cannot handle a minimum level of 0,
// so the features that have one are omitted for them (KAFKA-17011).
func (f *Features) appendTags(b []byte, version int16) []byte {
	shown := func(s *SupportedFeature) bool { return version >= 4 || s.Min > 0 }
	supported, size := 0, 0
	for i := range f.Supported {
		if s := &f.Supported[i]; shown(s) {
			supported++
			size += wire.CompactLen(len(s.Name)) + 2 + 2 + 1
		}
	}
	size += wire.UvarintLen(uint32(supported + 1))
	tags := uint32(0)
	if supported > 0 {
		tags++
	}
	if f.Epoch != -1 {
		tags++
		if len(f.Finalized) > 0 {
			tags++
		}
	}
	if f.Migrates {
		tags++
	}
	b = wire.AppendUvarint(b, tags)
	if supported > 0 {
		b = append(b, 0)
		b = wire.AppendUvarint(b, uint32(size))
		b = wire.AppendUvarint(b, uint32(supported+1))
		for i := range f.Supported {
			if s := &f.Supported[i]; shown(s) {
				b = wire.AppendCompact(b, s.Name)
				b = binary.BigEndian.AppendUint16(b, uint16(s.Min))
				b = binary.BigEndian.AppendUint16(b, uint16(s.Max))
				b = append(b, 0)
			}
		}
	}
	b = f.appendFinalized(b)
	if f.Migrates {
		b = append(b, 3, 1, 1)
	}
	return b
}

func (f *Features) appendFinalized(b []byte) []byte {
	if f.Epoch == -1 {
		return b
	}
	b = append(b, 1, 8)
	b = binary.BigEndian.AppendUint64(b, uint64(f.Epoch))
	if len(f.Finalized) == 0 {
		return b
	}
	size := wire.UvarintLen(uint32(len(f.Finalized) + 1))
	for i := range f.Finalized {
		size += wire.CompactLen(len(f.Finalized[i].Name)) + 2 + 2 + 1
	}
	b = append(b, 2)
	b = wire.AppendUvarint(b, uint32(size))
	b = wire.AppendUvarint(b, uint32(len(f.Finalized)+1))
	for i := range f.Finalized {
		b = wire.AppendCompact(b, f.Finalized[i].Name)
		b = binary.BigEndian.AppendUint16(b, uint16(f.Finalized[i].Level)) // maximum
		b = binary.BigEndian.AppendUint16(b, uint16(f.Finalized[i].Level)) // minimum
		b = append(b, 0)
	}
	return b
}

func (a *APIVersions) isPeer(cluster string) bool {
	if a.Pair == nil {
		return false
	}
	s := a.Pair.State()
	return s.PeerClusterID == cluster && (s.Role != pair.None || s.PeerIsKafka)
}
