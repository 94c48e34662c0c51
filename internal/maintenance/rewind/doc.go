// Package rewind finds the offsets that groups had committed before a time. It never moves a group
// forward, nor to an offset at which auto.offset.reset would do that.
//
// It is pure. The caller reads __consumer_offsets, and passes its committed records to a History.
package rewind
