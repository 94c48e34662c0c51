// Package drills puts real processes of Kafka and of Highwater through the same disasters. Kafka is
// the floor: Highwater must serve every record that Kafka serves, take writes at most 30 s later,
// and need no command that Kafka doesn't need. A drill that names a guard may need the commands
// that Highwater itself advises.
//
// With -short, only Highwater runs, only in the drills marked quick, and no time is compared.
//
// Start reading at TestDrills. Processes and goroutines end with their drill.
package drills
