// Package mirror contains black-box tests of highwater mirror-maker. They run it as a process
// between two clusters, A and B, and judge it by what the clusters contain afterwards.
//
//	go test -tags integration ./test/mirror -parallel 8
//	go test -tags integration ./test/mirror -run Interchange -replacements=10 -v
//	go test -tags integration ./test/mirror -run Kills -kills=100 -timeout=1h -v
//	go test -tags integration ./test/mirror -run Moves -round-trips=20 -v
//	go test -tags integration ./test/mirror -run Scenario/default -mirror=kafka
//
// -mirror=kafka runs a test against Java's MirrorMaker, to check the test. The Makefile has the
// flags for long runs.
//
// Start reading at bed, which has the clusters and the mirror's file, and then at link, which
// compares a topic with its copy. The goroutines of loads and consumers end with their test.
package mirror
