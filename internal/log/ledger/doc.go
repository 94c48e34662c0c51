// Package ledger remembers the records that a broker has given up without a command, until an
// operator has acknowledged that, or they would have expired.
//
// Each log directory has a Ledger, which is one file. That file is outside the partitions'
// directories, and names each topic by its id. So an entry stays if its replica is moved,
// reassigned or removed by hand, and Kafka leaves it alone. An entry only says what has happened,
// so nothing that Kafka does in between can make it wrong.
//
// Every replica that gives records up writes its own entry. The tools put them together. The
// package has no goroutines and no clock. Start reading at Ledger.Record.
package ledger
