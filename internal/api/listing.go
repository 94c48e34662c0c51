package api

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// listing builds a response whose main list can be as long as the cluster is large. The structs of
// such a list take several times its encoded size. So they are encoded a few thousand at a time,
// into pieces that the server sends one after the other. A short list never becomes a piece.
type listing[T any] struct {
	r    *rpc.Request
	resp kmsg.Response
	list *[]T // the field of resp, with the elements that are in no piece yet

	structs int // in list
	pieces  []*rpc.Piece
	count   int // of the elements in pieces
	bytes   int // of pieces
	scratch []byte
}

// structsPerPiece take about half a megabyte.
const structsPerPiece = 4096

// add appends an element that contains so many further structs.
func (l *listing[T]) add(element T, structs int) {
	if l.structs >= structsPerPiece {
		l.encodePiece()
	}
	*l.list = append(*l.list, element)
	l.structs += 1 + structs
}

// full reports whether the answer has outgrown the node's limit.
func (l *listing[T]) full() bool { return exceeds(l.r, l.bytes) }

func (l *listing[T]) encodePiece() {
	l.resp.SetVersion(l.r.Version)
	countErrors(l.r, l.resp)
	before, after := l.surroundings()
	n := len(*l.list)
	l.scratch = schema.AppendMessage(l.scratch[:0], l.resp)
	if len(l.scratch) == 0 {
		l.r.Response.Fail = errTooLong
	} else {
		piece := &rpc.Piece{Bytes: slices.Clone(l.scratch[before+len(l.length(n)) : len(l.scratch)-after])}
		l.pieces, l.count, l.bytes = append(l.pieces, piece), l.count+n, l.bytes+piece.Len()
	}
	*l.list, l.structs = (*l.list)[:0], 0
}

// surroundings returns the number of encoded bytes before the list's length, and after its last
// element. An empty list and one with an element first differ in the last byte of that length.
func (l *listing[T]) surroundings() (before, after int) {
	elements := *l.list
	defer func() { *l.list = elements }()
	*l.list = []T{}
	empty := l.resp.AppendTo(nil)
	*l.list = make([]T, 1)
	one := l.resp.AppendTo(nil)
	end := 1
	for empty[end-1] == one[end-1] {
		end++
	}
	return end - len(l.length(0)), len(empty) - end
}

// length encodes the length of a list.
func (l *listing[T]) length(n int) []byte {
	if l.resp.IsFlexible() {
		return binary.AppendUvarint(nil, uint64(n)+1)
	}
	return binary.BigEndian.AppendUint32(nil, uint32(n))
}

// respond is the function respond for the whole list.
func (l *listing[T]) respond() {
	out := &l.r.Response
	start := len(out.Buf)
	respond(l.r, l.resp)
	if len(l.pieces) == 0 || out.Fail != nil {
		return
	}
	before, _ := l.surroundings()
	at, n := start+before, len(*l.list)
	length := l.length(l.count + n)
	out.Buf = slices.Replace(out.Buf, at, at+len(l.length(n)), length...)
	for _, p := range l.pieces {
		out.Parts = append(out.Parts, rpc.Part{At: at + len(length), Source: p})
	}
}
