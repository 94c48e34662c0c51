// Package readloop schedules the reads of a log directory that miss the page cache.
//
// Such a read takes a turn at the directory's gate for reads, whose limit follows the disk's
// latency (disk.Depth). Records are first loaded into the page cache, piece by piece, and only then
// read or sent. So no turn is held while a socket is full. Reads from the page cache never wait at
// that gate. Reading ahead only takes turns that nobody waits for.
//
// Each piece under way has a goroutine, so there are no more of them than turns. Scheduler.Wait
// waits for them. Start reading at scheduler.go; README.md has the reasons.
package readloop
