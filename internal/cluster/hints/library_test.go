package hints

import "testing"

func TestRecognize(t *testing.T) {
	f := func(software, version string, request int16, want string) {
		t.Helper()
		got := ""
		if c := NewConnection(software, version, request, &Verdict{}); c != nil && c.Tested {
			got = c.Library.String()
		}
		if got != want {
			t.Errorf("%s %s in version %d is %q, want %q", software, version, request, got, want)
		}
	}
	f("apache-kafka-java", "4.4.0", 5, "java")
	f("apache-kafka-java", "4.40.0", 5, "")
	f("apache-kafka-java", "unknown", 5, "")
	f("kgo", "v1.22.4", 5, "franz-go")
	f("kgo", "v1.22.4", 4, "")
	f("librdkafka", "2.16.1", 3, "librdkafka")
	f("librdkafka", "2.3.0", 3, "")
	f("confluent-kafka-python", "2.3.0-rdkafka-2.16.1", 3, "librdkafka")
	f("confluent-kafka-python", "2.16.1-rdkafka-2.3.0", 3, "")
	f("highwater", "v1.22.4", 5, "")
	f("sarama", "v1.22.4", 3, "")
}
