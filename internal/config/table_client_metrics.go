package config

// clientMetricsKeys are the keys of a client metrics subscription.
var clientMetricsKeys = []*Key{
	{Name: "metrics", Type: List, Check: list(true, false), Importance: Medium,
		Effect: InForce, Doc: "Prefixes of the metrics that clients push; * means all, and empty means none."},
	{Name: "interval.ms", Type: Int, Default: "300000", Importance: Medium,
		Effect: InForce, Doc: "Interval at which clients push metrics."},
	{Name: "match", Type: List, Check: list(true, false), Importance: Medium,
		Effect: InForce, Doc: "Clients to which the subscription applies, as name=pattern pairs."},
}
