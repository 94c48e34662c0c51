package journal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Records has the batches that were found for one log, in the order of their appends. Batches that
// were synced in place are missing between them.
type Records struct {
	// MayLackEnd is set if damage may have taken later batches.
	MayLackEnd bool

	batches []Batch
}

// Batch is a batch in a file of the journal.
type Batch struct {
	First, Next kafka.Offset
	// Epoch is its leader epoch, and Before that of the record before it, or -1.
	Epoch, Before kafka.LeaderEpoch

	topicID  kafka.TopicID
	durable  kafka.Offset // see Entry
	frame    uint64
	file     *foundFile
	at, size uint32 // the size of a void is 0
}

// settle drops the batches that aren't needed, or are void.
func (r *Records) settle(needed uint64) {
	slices.SortStableFunc(r.batches, func(a, b Batch) int { return cmp.Compare(a.frame, b.frame) })
	for i, b := range slices.Backward(r.batches) {
		// If damage has taken a void, the later batches show it.
		replaced := i+1 < len(r.batches) && (b.Next > r.batches[i+1].First || b.topicID != r.batches[i+1].topicID)
		if b.size == 0 || b.frame < needed || replaced {
			r.batches = r.batches[i+1:]
			return
		}
	}
}

// Empty reports whether there is no batch.
func (r Records) Empty() bool { return len(r.batches) == 0 }

// TopicID returns the id of the batches' topic. There must be a batch.
func (r Records) TopicID() kafka.TopicID { return r.batches[0].topicID }

// Split returns the batches that end at or below an offset, and the others.
func (r Records) Split(offset kafka.Offset) (below, above []Batch) {
	n, _ := slices.BinarySearchFunc(r.batches, offset+1, func(b Batch, o kafka.Offset) int { return cmp.Compare(b.Next, o) })
	return r.batches[:n], r.batches[n:]
}

// DigestAt returns the digest of the batch with an offset. ok is false if there is none, or if it
// can't be read.
func (r Records) DigestAt(offset kafka.Offset) (digest uint64, ok bool) {
	_, later := r.Split(offset)
	if len(later) == 0 || later[0].First > offset {
		return 0, false
	}
	b, err := later[0].AppendTo(nil)
	if err != nil {
		return 0, false
	}
	return record.Batch(b).Digest(), true
}

// After returns the batches that continue a log without a gap. The log ends at end, with a record
// of the leader epoch last, or -1 if that is unknown.
func (r Records) After(end kafka.Offset, last kafka.LeaderEpoch) []Batch {
	_, later := r.Split(end)
	for i, b := range later {
		otherHistory := b.Before != last && b.Before >= 0 && last >= 0
		if b.First != end || otherHistory {
			return later[:i]
		}
		end, last = b.Next, b.Epoch
	}
	return later
}

// DurableEnd returns the offset below which the log is known to have been durable, given that it
// was synced in place below synced.
func (r Records) DurableEnd(synced kafka.Offset) kafka.Offset {
	end := synced
	for _, b := range r.batches {
		end = max(end, b.durable)
	}
	for _, b := range r.batches {
		if b.First <= end {
			end = max(end, b.Next)
		}
	}
	return end
}

// AppendTo reads the batch to the end of buf. It checks it again, because the disk may return other
// bytes than those with which its frame has passed.
func (b Batch) AppendTo(buf []byte) ([]byte, error) {
	n := len(buf)
	buf = slices.Grow(buf, int(b.size))[:n+int(b.size)]
	if _, err := io.ReadFull(io.NewSectionReader(b.file.reader, int64(b.at), int64(b.size)), buf[n:]); err != nil {
		return nil, fmt.Errorf("read the journal %s: %w", b.file.path, err)
	}
	if !b.matches(buf[n:]) {
		return nil, fmt.Errorf("read the journal %s: the batch at byte %d has changed since it was checked", b.file.path, b.at)
	}
	return buf, nil
}

func (b Batch) matches(read record.Batch) bool {
	first, rest, _ := record.Next(read)
	isIntact := first != nil && len(rest) == 0 && read.Check() == nil
	return isIntact && read.BaseOffset() == b.First && read.PartitionLeaderEpoch() == b.Epoch
}

// KeptFile is the name of the file that Keep writes.
const KeptFile = FilePrefix + "0"

// Keep copies the entries of a log into dir, as a journal of its own, and then voids them. It is
// for a log that can't be synced, and would otherwise hold up the whole journal.
func (j *Journal) Keep(p kafka.TopicPartition, dir string) error {
	j.tending.Lock()
	defer j.tending.Unlock()
	j.mu.Lock()
	var names []string
	has, err := j.hasLocked(p), j.commitLocked()
	for _, x := range j.files {
		names = append(names, x.path[len(j.o.Dir)+1:])
	}
	j.mu.Unlock()
	if !has || err != nil {
		return err
	}
	found, err := Read(j.o.FS, j.o.Dir, names)
	if err != nil {
		return err
	}
	defer found.Close()
	// A log whose directory is gone has no use for them.
	if err := j.writeKept(p, found.Of(p), dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("copy the journal's records of %v to %s: %w", p, dir, err)
	}
	return j.Void(p)
}

func (j *Journal) writeKept(p kafka.TopicPartition, r Records, dir string) error {
	name := dir + "/" + KeptFile
	if err := j.o.FS.Remove(name + ".tmp"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := j.o.FS.Create(name + ".tmp")
	if err != nil {
		return err
	}
	if err = r.write(io.NewOffsetWriter(f, 0), p, j.o.Salt()); err == nil {
		err = f.Sync()
	}
	if err = cmp.Or(err, f.Close()); err != nil {
		return err
	}
	if err := vfs.FinishAtomic(j.o.FS, name); err != nil {
		return err
	}
	return j.o.FS.SyncDir(dir)
}

// write writes a file with all batches.
func (r Records) write(w io.Writer, p kafka.TopicPartition, salt uint32) error {
	_, err := w.Write(encodeFileHeader(salt))
	f, e := frame{number: 1}, Entry{Partition: p}
	for i := 0; i < len(r.batches) && err == nil; i++ {
		b := r.batches[i]
		e.TopicID, e.Durable, e.Before = b.topicID, b.durable, b.Before
		if e.Batches, err = b.AppendTo(e.Batches[:0]); err != nil {
			return err
		}
		f.add(&e, nil, 0)
		if len(f.bytes) >= readStep || i == len(r.batches)-1 {
			_, err = w.Write(sealFrame(f.bytes, salt, f.number, 1))
			f = frame{number: f.number + 1, bytes: f.bytes[:0]}
		}
	}
	return err
}
