// Package lagloop gathers the facts from which package lag judges a group. It only observes.
//
// A broker has two parts in that. As a coordinator it asks the others about its groups' offsets
// (gather.go), and as a leader it answers from memory (answer.go). A leader also announces each log
// start offset that moves, so that losses are logged without anybody asking (starts.go).
//
// A Loop owns its goroutines. None of them wakes up while nothing changes and nobody asks.
package lagloop
