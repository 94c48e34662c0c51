// Package zookeeper contains black-box tests of the migration from ZooKeeper to KRaft. They run a
// real ZooKeeper, Kafka's brokers and Highwater's controllers as processes, under load.
//
//	go test -tags integration ./test/zookeeper -run 'TestMigration$' -v
//	go test -tags integration ./test/zookeeper -run 'TestMigration$' -kafka=3.6.0
//	go test -tags integration ./test/zookeeper -run 'WayBack|Obstacles' -timeout=1h
//	go test -tags integration ./test/zookeeper -run Interruptions -interruptions=12 -seed=7 -timeout=1h
//	go test -tags integration ./test/zookeeper -run CopyTime -topics=5000 -v
//
// Only TestMigration is short enough for every change. The Makefile has the flags for the others.
// -keep=DIR keeps the nodes' files, with the output of all their starts.
//
// Start reading at TestMigration, and then at bed, which has the nodes. The goroutines of the load
// and of the fake brokers end with their test.
package zookeeper
