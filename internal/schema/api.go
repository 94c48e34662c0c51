package schema

// API describes one API of Kafka 4.4.
type API struct {
	Key  int16
	Name string // for example "CreateTopics"
	// Min and Max are the supported versions. Max < Min means that the API was removed. MaxUnstable
	// exceeds Max if the latest version is only served with unstable.api.versions.enable.
	Min, Max, MaxUnstable int16
	// Advertised is the minimum version in ApiVersions responses. It equals Min except for Produce,
	// where it is 0, because librdkafka refuses to talk to a broker that doesn't list Produce 0
	// (KAFKA-18659).
	Advertised    int16
	Flexible      int16 // first flexible version of the request and response, or -1
	Broker        bool  // served by broker listeners
	Controller    bool  // served by controller listeners
	ClusterAction bool  // used between nodes; requires CLUSTER_ACTION
	Forwardable   bool  // forwarded by brokers to the controller
}

// Removed reports whether Kafka 4.4 no longer supports any version of the API.
func (a *API) Removed() bool { return a.Max < a.Min }

// Oldest returns the first version that can be read. It is below Min if Kafka 3.9 serves clients in
// versions that Kafka 4 has dropped (KIP-896). The API must not be a removed one.
func (a *API) Oldest() int16 { return requestShapes[a.Key].lo }

// LookupAPI returns the API with the given key, or nil if Kafka 4.4 doesn't have it.
func LookupAPI(key int16) *API {
	if key < 0 || key > MaxAPIKey || APIs[key].Removed() {
		return nil
	}
	return &APIs[key]
}
