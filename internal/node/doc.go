// Package node assembles a broker, a controller or both from the packages that do the work. It
// defines the order in which they start, stop and apply metadata, and makes no other decisions.
// Those about lost data and disks are in the packages logdirs and maintenance/metalog.
//
// node.go contains the life cycle of a node: Start runs a list of steps, and Stop undoes them in
// reverse order. stop.go lists the steps with which a serving broker hands over its work first.
// identity.go checks which node and cluster the log directories belong to. loader.go turns the
// metadata log into images, and apply.go lists the stages in which an image is applied. broker.go
// contains the parts that only a broker needs, and controller.go those that only a controller
// needs. settings.go converts the configuration into the options of the other packages.
//
// The package runs these goroutines: the loader's applier and its snapshot writers, tickers for
// periodic checks, and two waiting for the metadata log or the registration to fail. All others
// belong to the loops.
package node
