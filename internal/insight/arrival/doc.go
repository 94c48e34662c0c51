// Package arrival remembers when the records of a log arrived, so that a group's lag can be given
// in seconds. Records' timestamps can't tell that, because producers choose them.
//
// Only data counts: records that every consumer gets. Those of a transaction arrive with its
// commit. Markers and aborted records never arrive, so an offset before them is not late.
//
// The package is pure, and nothing in it is stored. Start at History.
package arrival
