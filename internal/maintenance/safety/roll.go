package safety

// RollSoftware is the client software name with which `highwater roll` announces a restart, in an
// ApiVersions request. Unlike a dynamic config, an announcement expires by itself if the roll is
// interrupted. Kafka's brokers ignore it.
const RollSoftware = "highwater-roll"
