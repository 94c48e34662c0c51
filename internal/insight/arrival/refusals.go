package arrival

import (
	"cmp"
	"hash/crc32"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Refusals has the consumers that asked for an offset after its deletion, the lowest first. One
// group's refusal says nothing about another's position. A list never changes, so it can be shared.
type Refusals []Refusal

// Refusal says that a client asked for the offset below End.
type Refusal struct {
	Client uint32 // a checksum of its id, or anyClient
	End    kafka.Offset
}

const (
	// anyClient stands for the clients that didn't fit. A false loss is better than a silent one.
	anyClient = 0
	// maxRefusals limits a replica's list to 256 bytes.
	maxRefusals = 16
	// comparedBytes is less than what a coordinator keeps of a client id.
	comparedBytes = 200
)

func checksum(clientID string) uint32 {
	return max(crc32.ChecksumIEEE([]byte(clientID[:min(len(clientID), comparedBytes)])), anyClient+1)
}

// With returns the list with a client's refused offset. If it is full, the two lowest become one.
func (all Refusals) With(clientID string, offset kafka.Offset) Refusals {
	if all.EndOf(clientID) > offset {
		return all
	}
	added := Refusal{checksum(clientID), offset + 1}
	all = slices.DeleteFunc(slices.Clone(all), func(r Refusal) bool { return r.Client == added.Client })
	all = append(all, added)
	slices.SortStableFunc(all, func(a, b Refusal) int { return cmp.Compare(a.End, b.End) })
	if len(all) > maxRefusals {
		all = all[1:]
		all[0].Client = anyClient
	}
	return all
}

// EndOf returns one above the highest offset that may have been refused to a client, or 0.
func (all Refusals) EndOf(clientID string) (end kafka.Offset) {
	client := checksum(clientID)
	for _, r := range all {
		if r.Client == client || r.Client == anyClient {
			end = max(end, r.End)
		}
	}
	return end
}

// End is like EndOf for all clients.
func (all Refusals) End() kafka.Offset {
	if len(all) == 0 {
		return 0
	}
	return all[len(all)-1].End
}
