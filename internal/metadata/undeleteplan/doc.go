// Package undeleteplan makes the plan of highwater undelete from the brokers' reports: which topic
// is meant, and whether its restoration may lose records. Package undelete has the rules that nodes
// share with it.
//
// The package is pure. The tool and the simulator gather the reports, and carry the plan out.
package undeleteplan
