// Package controllerloop drives package controller. It owns the single goroutine on which the
// active controller makes its decisions.
//
// The metadata log calls Lead when the leader changes and Committed when records are committed, in
// log order. While this node is the leader, the Loop has a controller.Controller, which starts from
// the committed image. For each request, the Loop obtains the Controller's decision, proposes the
// records, and replays them onto the Controller's working state. It holds back the response until
// the log has committed the records so that no client learns about an uncommitted decision. When
// another node takes over, the Controller is dropped together with all uncommitted decisions, and
// the clients waiting for them get NOT_CONTROLLER.
//
// Decide may be called from any goroutine. It calls done once, normally on the Loop's goroutine, so
// done must not block. Lead and Committed never block, so they may be called with the metadata
// log's own lock held. Close stops the Loop's goroutine.
//
// Decider contains everything that needs neither the goroutine nor the clock. Start reading at
// loop.go, then decider.go.
package controllerloop
