// Package rates measures the bytes a second that clients write to and read from each partition.
//
// Several brokers may have served a partition within the Window: an earlier leader, or a follower
// that consumers read from. The sum of their own rates would count a steady stream twice after a
// change of leader. So each broker reports its bytes, and since when it has served the partition.
// The rate is the sum of the bytes, divided by the longest of these times. That is also right for a
// new topic, and after a restart has erased what one broker knew.
//
// The package starts no goroutines, and doesn't read the clock. Start reading at Table.
package rates
