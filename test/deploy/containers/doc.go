// Package containers tests the full image in a real Docker engine, which test/peer/engine starts in
// namespaces of its own. The tests need root, and apt-get for the image and the engine.
//
// By default, a compose file of each family must become healthy and keep a record while its
// containers are replaced. -campaign adds deploy/compose.yaml and the Kafka modules of
// Testcontainers, checks the size of the image for both architectures, and reports start times.
//
// Start reading at TestFamilies.
package containers
