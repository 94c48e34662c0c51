package candidacy

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// Facts are the inputs of a decision about one replica.
type Facts struct {
	Image     *metadata.Image
	Partition *metadata.Partition
	ID        kafka.BrokerID // this broker
	// AwaitsReports is set if a recovered quorum has yet to elect the partition's first leader.
	AwaitsReports bool

	// Only a step of the wait needs these.
	Loss     Loss
	TailWait time.Duration // highwater.election.wait.ms; negative for no limit
}

// Log describes the open log of a replica.
type Log struct {
	Dir kafka.DirectoryID // that it is in; zero if the directory has no ID
	// ListedDirMissing is set if the broker doesn't have the directory that the metadata lists.
	ListedDirMissing bool
	// Incomplete is set if it still lacks records. It only counts while Ledger.Lacks holds.
	Incomplete bool
	// Resigned is set if the replica was reported as lost only to get another leader.
	Resigned bool
}

// CanReport reports whether the metadata has directories.
func CanReport(image *metadata.Image) bool {
	return image.MetadataVersion().Facts().DirectoryAssignmentSupported
}

// MustReportFailure reports whether a replica that has failed or resigned must be reported as lost,
// so that the others can go on without it.
func (f Facts) MustReportFailure() bool {
	holdsOthersUp := f.Partition.InISR(f.ID) && len(f.Partition.Replicas) > 1
	return holdsOthersUp && f.listed() != kafka.DirLost && CanReport(f.Image)
}

// listed returns the replica's directory in the metadata.
func (f Facts) listed() kafka.DirectoryID { return f.Partition.Directory(f.ID) }

func (f Facts) listedIncomplete() bool { return f.Partition.Incomplete(f.ID) }

func (f Facts) leaderless() bool { return f.Partition.Leader == kafka.NoBroker }

func (f Facts) leads() bool { return f.Partition.Leader == f.ID }

// inSync reports whether the replica is in the ISR of a partition with a leader.
func (f Facts) inSync() bool { return f.Partition.InISR(f.ID) && !f.leaderless() }

func (f Facts) inELR() bool { return slices.Contains(f.Partition.ELR, f.ID) }

func (f Facts) eligible() bool { return f.Partition.InISR(f.ID) || f.inELR() }

func (f Facts) trusted() bool { return slices.Contains(f.Partition.Trusted(), f.ID) }
