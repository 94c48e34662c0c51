package liveness

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// AnnounceDetection adds a broker's silence to its registration. The broker thereby promises to run
// a Machine: it reports on its neighbors, and it knows when it may have been replaced.
func AnnounceDetection(req *kmsg.BrokerRegistrationRequest, silence time.Duration, minISR int) {
	req.Features = append(req.Features,
		kmsg.BrokerRegistrationRequestFeature{Name: extension.SilenceFeature, MaxSupportedVersion: int16(silence.Milliseconds())},
		kmsg.BrokerRegistrationRequestFeature{Name: extension.MinISRFeature, MaxSupportedVersion: int16(min(minISR, math.MaxInt16))})
}

func announced(b *metadata.Broker, feature string) int {
	if i := slices.IndexFunc(b.Features, func(f metadata.SupportedFeature) bool { return f.Name == feature }); i >= 0 {
		return int(b.Features[i].Max)
	}
	return 0
}

// MinISROf returns min.insync.replicas in a broker's file, or 0 if it is unknown. A controller's
// own file often lacks the key.
func MinISROf(b *metadata.Broker) int { return announced(b, extension.MinISRFeature) }

// silenceOf returns the silence in a registration, or 0.
func silenceOf(b *metadata.Broker) time.Duration {
	if d := duration.Millis(announced(b, extension.SilenceFeature)); d > overdue {
		return d
	}
	return 0
}

// KindOf returns the event for a response in the quorum, which may be nil. A controller that has
// resigned still answers, but its successor may be missing this node.
func KindOf(resp kmsg.Response) Kind {
	if m, ok := resp.(*kmsg.FetchResponse); ok && m.ErrorCode == 0 && len(m.Topics) == 1 && len(m.Topics[0].Partitions) == 1 && m.Topics[0].Partitions[0].ErrorCode == 0 {
		return MetadataAnswered
	}
	return QuorumAnswered
}

// PingTimeout limits the wait for the response to a ping. It is a guess.
const PingTimeout = time.Second

// NewPing returns a replica fetch without partitions, which every broker answers at once.
func NewPing(from kafka.BrokerID, epoch kafka.BrokerEpoch) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.ReplicaState.ID, req.ReplicaState.Epoch = int32(from), int32(from), int64(epoch)
	req.MaxWaitMillis, req.SessionEpoch = 0, -1
	return req
}

// SetReport adds Ready.Report to a heartbeat.
func SetReport(req *kmsg.BrokerHeartbeatRequest, report []byte) {
	extension.MissedBrokers.Set(&req.UnknownTags, report)
}

// ReportOf returns the report in a heartbeat, or nil.
func ReportOf(req *kmsg.BrokerHeartbeatRequest) []byte {
	return extension.MissedBrokers.Get(&req.UnknownTags)
}

// finding is why a broker misses a neighbor.
type finding int8

const (
	present finding = iota
	silent          // no sign of life for its silence
	gone            // it has no connection to this node, and has not answered a ping
	refuses         // it is gone, and its address has refused connections for a second
)

type accusation struct {
	id      kafka.BrokerID
	epoch   kafka.BrokerEpoch
	finding finding
}

// report lists the neighbors that a broker misses. It is encoded as a uint32 for number, and an
// int32, an int64 and an int8 for each neighbor.
type report struct {
	number uint32 // grows with each change, because a heartbeat can overtake one that has timed out
	missed []accusation
}

const (
	accusationSize = 13
	maxAccusations = 4096 // no broker has so many neighbors
)

func (r report) encode() []byte {
	b := binary.BigEndian.AppendUint32(nil, r.number)
	for _, a := range r.missed {
		b = binary.BigEndian.AppendUint32(b, uint32(a.id))
		b = binary.BigEndian.AppendUint64(b, uint64(a.epoch))
		b = append(b, byte(a.finding))
	}
	return b
}

// decodeReport ignores what it doesn't understand, which then accuses nobody.
func decodeReport(b []byte) (r report) {
	if len(b) < 4 {
		return r
	}
	r.number = binary.BigEndian.Uint32(b)
	for b = b[4:]; len(b) >= accusationSize && len(r.missed) < maxAccusations; b = b[accusationSize:] {
		if f := finding(b[accusationSize-1]); f > present && f <= refuses {
			r.missed = append(r.missed, accusation{kafka.BrokerID(binary.BigEndian.Uint32(b)), kafka.BrokerEpoch(binary.BigEndian.Uint64(b[4:])), f})
		}
	}
	return r
}

// on returns the finding on a broker process.
func (r report) on(b *Broker) finding {
	for _, a := range r.missed {
		if a.id == b.ID && a.epoch == b.Epoch {
			return a.finding
		}
	}
	return present
}

// SetDisks adds Ready.Disks to a heartbeat.
func SetDisks(req *kmsg.BrokerHeartbeatRequest, disks []byte) {
	extension.DiskHealth.Set(&req.UnknownTags, disks)
}

// DisksOf returns the descriptions in a heartbeat.
func DisksOf(req *kmsg.BrokerHeartbeatRequest) string {
	return string(extension.DiskHealth.Get(&req.UnknownTags))
}

// DisksInPing returns the description in the rack of a replica fetch.
func DisksInPing(rack string) string {
	if disks, ok := strings.CutPrefix(rack, extension.DisksRackPrefix); ok {
		return disks
	}
	return ""
}

// MarkImpaired notes in a response to DescribeLogDirs that a directory is impaired.
func MarkImpaired(d *kmsg.DescribeLogDirsResponseDir) {
	extension.ImpairedDir.Set(&d.UnknownTags, []byte{1})
}

// MarkedImpaired reports whether a directory has that mark.
func MarkedImpaired(d *kmsg.DescribeLogDirsResponseDir) bool {
	return extension.ImpairedDir.Get(&d.UnknownTags) != nil
}

// A description is encoded as an int32 for the broker, an int64 for its epoch, a uint32 for the
// number and a uint16 for the count of directories. Each of these has its id, a byte of flags, and
// a uint32 for the lag in milliseconds. If it has a load, a second entry follows, without flags and
// with KiB per second in place of the lag.
const (
	descriptionSize = 18
	diskSize        = 21
	maxDisksSize    = 1 << 20 // thousands of brokers with a dozen directories
)

// flags lists the fields in the byte of flags, from the lowest bit.
func (d *Disk) flags() [7]*bool {
	return [...]*bool{&d.Logs, &d.Metadata, &d.Slow, &d.Full, &d.Impaired, &d.Probed, &d.HasBetterPeer}
}

func (d *description) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(d.Broker))
	b = binary.BigEndian.AppendUint64(b, uint64(d.Epoch))
	b = binary.BigEndian.AppendUint32(b, d.number)
	b = binary.BigEndian.AppendUint16(b, 0) // the count
	entries := len(b)
	for _, disk := range d.Dirs {
		var flags byte
		for i, set := range disk.flags() {
			if *set {
				flags |= 1 << i
			}
		}
		b = append(append(b, disk.ID[:]...), flags)
		b = binary.BigEndian.AppendUint32(b, uint32(min(disk.Lag.Milliseconds(), math.MaxUint32)))
		if disk.Load > 0 {
			b = append(append(b, disk.ID[:]...), 0)
			b = binary.BigEndian.AppendUint32(b, uint32(min(disk.Load>>10, math.MaxUint32)))
		}
	}
	binary.BigEndian.PutUint16(b[entries-2:], uint16((len(b)-entries)/diskSize))
	return b
}

// decodeDescriptions stops at one that is cut off.
func decodeDescriptions(encoded string) (all []description) {
	if encoded == "" {
		return nil
	}
	for b := []byte(encoded[:min(len(encoded), maxDisksSize)]); len(b) >= descriptionSize; {
		d := description{number: binary.BigEndian.Uint32(b[12:])}
		d.Broker, d.Epoch = kafka.BrokerID(binary.BigEndian.Uint32(b)), kafka.BrokerEpoch(binary.BigEndian.Uint64(b[4:]))
		count := int(binary.BigEndian.Uint16(b[16:]))
		b = b[descriptionSize:]
		if len(b) < count*diskSize {
			break
		}
		for ; count > 0; count, b = count-1, b[diskSize:] {
			disk := Disk{ID: kafka.DirectoryID(b[:16]), Lag: time.Duration(binary.BigEndian.Uint32(b[17:])) * time.Millisecond}
			if last := len(d.Dirs) - 1; b[16] == 0 && last >= 0 && d.Dirs[last].ID == disk.ID {
				d.Dirs[last].Load = int64(binary.BigEndian.Uint32(b[17:])) << 10
				continue
			}
			for i, set := range disk.flags() {
				*set = b[16]&(1<<i) != 0
			}
			d.Dirs = append(d.Dirs, disk)
		}
		all = append(all, d)
	}
	return all
}
