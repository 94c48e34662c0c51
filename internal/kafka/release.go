package kafka

// Release is the release of Kafka whose tools and clients we reproduce. --version prints it, as
// Kafka's tools do.
const Release = "4.4.0"
