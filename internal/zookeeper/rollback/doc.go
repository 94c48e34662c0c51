// Package rollback decides the next step of highwater migrate rollback: facts in, a step or a
// refusal out. No step loses a change that a controller has acknowledged, unless it is forced.
//
// Running controllers are asked to bring ZooKeeper up to date and to end their claim. The claim of
// stopped controllers is only deleted if ZooKeeper has all that their log has.
//
// The package is pure. The tool and the simulator gather the facts, and carry the steps out. Start
// reading at Decide.
package rollback
