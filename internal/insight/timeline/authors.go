package timeline

// Authors remembers who caused the records that this node's controller has proposed, until they
// are committed. The zero value is ready to use.
type Authors struct{ marks []mark }

type mark struct {
	from   Origin
	author Author
}

// Mark attributes the records of an epoch from a position on, up to the next mark. It must be
// called before they are proposed, because they may be committed at once.
func (a *Authors) Mark(from Origin, author Author) {
	if n := len(a.marks); n > 0 && a.marks[n-1].from == from {
		a.marks = a.marks[:n-1] // nothing was written for it
	}
	a.marks = append(a.marks, mark{from, author})
}

// Take returns the author of a committed record, and forgets those of earlier ones. own is false
// if another node has written the record.
func (a *Authors) Take(at Origin) (author Author, own bool) {
	for len(a.marks) > 1 && !a.marks[1].from.after(at) {
		a.marks = a.marks[1:]
	}
	if len(a.marks) == 0 || a.marks[0].from.Epoch != at.Epoch || a.marks[0].from.after(at) {
		return Author{}, false
	}
	return a.marks[0].author, true
}
