package hints

import (
	"slices"
	"strings"
)

// Library is a client library whose reaction to hints has been tested.
type Library int8

// The libraries.
const (
	Java Library = iota
	Librdkafka
	FranzGo
	Libraries // their number
)

func (l Library) String() string { return [...]string{"java", "librdkafka", "franz-go"}[l] }

// tested has the releases that get hints, without their patch numbers. A hint relies on behavior
// that no specification promises, so a newer release gets none until it has been tested.
var tested = [Libraries][]string{
	Java:       {"3.9", "4.0", "4.1", "4.2", "4.3", "4.4"},
	Librdkafka: {"2.10", "2.11", "2.12", "2.13", "2.14", "2.15", "2.16"},
	FranzGo:    {"v1.22"},
}

const (
	javaSoftware = "apache-kafka-java"
	ownSoftware  = "highwater"
)

// Recognize returns the library behind an ApiVersions request, and whether it gets hints.
func Recognize(software, version string, requestVersion int16) (Library, bool) {
	switch software {
	case javaSoftware:
		return Java, Java.isTested(version)
	case "kgo":
		// franz-go can send any request to an alias. From version 5, it says whom it means.
		return FranzGo, FranzGo.isTested(version) && requestVersion >= 5
	case "librdkafka", "confluent-kafka-go", "confluent-kafka-dotnet":
		return Librdkafka, Librdkafka.isTested(version)
	case "confluent-kafka-python": // its own version comes first: 2.16.1-rdkafka-2.16.1
		_, version, _ = strings.Cut(version, "-rdkafka-")
		return Librdkafka, Librdkafka.isTested(version)
	}
	return 0, false
}

func (l Library) isTested(version string) bool {
	return slices.ContainsFunc(tested[l], func(release string) bool { return strings.HasPrefix(version, release+".") })
}
