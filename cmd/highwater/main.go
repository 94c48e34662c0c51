// Command highwater is Apache Kafka's replicated log and KRaft quorum in one binary. It also
// implements every kafka-*.sh tool: package cli selects the tool based on the program's name or its
// first argument.
//
// Java accepts certificates with a negative serial number, and some authorities issue them.
//
//go:debug x509negativeserial=1
package main

import (
	"os"

	"github.com/highwater/highwater/internal/cli"
)

func main() { os.Exit(cli.Main(os.Args)) }
