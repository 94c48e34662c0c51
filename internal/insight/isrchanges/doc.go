// Package isrchanges keeps the latest changes of partitions' leaders and ISRs in a broker's memory.
// highwater isr-changes reads them there, because the metadata log also has credentials, and only
// nodes may read it.
//
// A change is known by its offset in the metadata log, so a reader can go on at any broker.
package isrchanges
