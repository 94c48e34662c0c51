// Package loss describes records that a broker has given up without a command. Package ledger
// stores them, and tools read and acknowledge them.
package loss
