package assignor

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// vector is a group and the assignment that Kafka's assignors computed for it.
type vector struct {
	Side, Assignor, Subscriptions string
	Topics                        map[string]int32
	Members                       []struct {
		ID         string
		InstanceID string
		Topics     []string
		Before     json.RawMessage
	}
	Result json.RawMessage // its format depends on the assignor
}

func topicID(t *testing.T, s string) kafka.TopicID {
	t.Helper()
	id, err := kafka.ParseUUID(s)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func assignment(t *testing.T, of map[string][]int32) (a Assignment) {
	t.Helper()
	for name, p := range of {
		if len(p) > 0 {
			a = append(a, Topic{topicID(t, name), slices.Sorted(slices.Values(p))})
		}
	}
	slices.SortFunc(a, func(x, y Topic) int { return x.ID.Compare(y.ID) })
	return a
}

func decode(t *testing.T, from json.RawMessage, to any) {
	t.Helper()
	if err := json.Unmarshal(from, to); err != nil {
		t.Fatal(err)
	}
}

func (v *vector) group(t *testing.T) *Group {
	t.Helper()
	g := &Group{Partitions: map[kafka.TopicID]int32{}, Same: v.Subscriptions == "homogeneous"}
	for name, n := range v.Topics {
		g.Partitions[topicID(t, name)] = n
	}
	for _, m := range v.Members {
		var topics []kafka.TopicID
		for _, name := range m.Topics {
			topics = append(topics, topicID(t, name))
		}
		slices.SortFunc(topics, kafka.TopicID.Compare)
		var before map[string][]int32
		if m.Before != nil {
			decode(t, m.Before, &before)
		}
		g.Members = append(g.Members, Member{ID: m.ID, InstanceID: m.InstanceID, Topics: topics, Before: assignment(t, before)})
	}
	// The members are in the order of a Java HashMap, as in Kafka, because the uniform assignor
	// depends on it.
	g.Members = java.HashOrder(g.Members, 0, func(m Member) int32 { return java.Hash(m.ID) })
	return g
}

// size returns the number of partitions.
func size(a Assignment) (n int) {
	for _, t := range a {
		n += len(t.Partitions)
	}
	return n
}

// kept returns the number of partitions that a and b have in common.
func kept(a, b Assignment) (n int) {
	for _, t := range a {
		for _, p := range t.Partitions {
			if slices.Contains(b.Of(t.ID), p) {
				n++
			}
		}
	}
	return n
}

// TestKafka compares the assignors with Kafka's. Range should return the same result, while Uniform
// only needs to assign each member the same number of partitions and leave the same number of
// partitions in place.
func TestKafka(t *testing.T) {
	seen := map[string]int{}
	for n, v := range fixture.Lines[vector](t, "vectors/assignors.jsonl.gz") {
		if v.Side != "coordinator" || ByName(v.Assignor) == nil {
			continue
		}
		seen[v.Assignor]++
		g := v.group(t)
		got := ByName(v.Assignor)(g)
		var result map[string]map[string][]int32
		decode(t, v.Result, &result)
		check(t, g, got)
		var sizes, wantSizes []int
		same, wantSame := 0, 0
		for i, m := range g.Members {
			want := assignment(t, result[m.ID])
			if v.Assignor == "range" && !got[i].Equal(want) {
				t.Errorf("line %d: range gives %s\n%v, Kafka\n%v", n+1, m.ID, got[i], want)
			}
			sizes, wantSizes = append(sizes, size(got[i])), append(wantSizes, size(want))
			same, wantSame = same+kept(m.Before, got[i]), wantSame+kept(m.Before, want)
		}
		if !slices.Equal(sizes, wantSizes) || same < wantSame {
			t.Errorf("line %d: %s %s: %d members have %v partitions and keep %d, in Kafka %v and %d", n+1, v.Subscriptions, v.Assignor, len(g.Members), sizes, same, wantSizes, wantSame)
		}
	}
	if seen["range"] < 100 || seen["uniform"] < 100 {
		t.Errorf("only %v vectors", seen)
	}
}

// check checks that every partition of a subscribed topic has exactly one owner and that the owner
// subscribes to the topic.
func check(t *testing.T, g *Group, got []Assignment) {
	t.Helper()
	if len(got) != len(g.Members) {
		t.Fatalf("%d assignments for %d members", len(got), len(g.Members))
	}
	owner := map[string]string{}
	want := 0
	for _, id := range g.topics() {
		want += int(g.Partitions[id])
	}
	for i, m := range g.Members {
		for n, topic := range got[i] {
			if !slices.Contains(m.Topics, topic.ID) || (n > 0 && got[i][n-1].ID.Compare(topic.ID) >= 0) || len(topic.Partitions) == 0 || !slices.IsSorted(topic.Partitions) {
				t.Fatalf("%s has %v", m.ID, got[i])
			}
			for _, p := range topic.Partitions {
				key := fmt.Sprint(topic.ID, p)
				if owner[key] != "" || p < 0 || p >= g.Partitions[topic.ID] {
					t.Fatalf("%s-%d belongs to %q and %s", topic.ID, p, owner[key], m.ID)
				}
				owner[key] = m.ID
			}
		}
	}
	if len(owner) != want {
		t.Fatalf("%d of %d partitions have an owner", len(owner), want)
	}
}

// TestRandom randomly changes groups and checks each assignment. Running the assignor again on its
// own result should change nothing.
func TestRandom(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		g := &Group{Partitions: map[kafka.TopicID]int32{}, Same: seed%2 == 0}
		for i := range 1 + r.IntN(6) {
			g.Partitions[kafka.TopicID{byte(i + 1)}] = int32(r.IntN(12))
		}
		all := slices.SortedFunc(maps.Keys(g.Partitions), kafka.TopicID.Compare)
		for step := range 10 {
			g.Members = slices.DeleteFunc(g.Members, func(Member) bool { return r.IntN(4) == 0 })
			for i := range r.IntN(4) {
				g.Members = append(g.Members, Member{ID: fmt.Sprint(step, "-", i)})
			}
			if len(g.Members) == 0 {
				continue
			}
			slices.SortFunc(g.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
			for i := range g.Members {
				g.Members[i].Topics = all
				if !g.Same {
					g.Members[i].Topics = slices.DeleteFunc(slices.Clone(all), func(kafka.TopicID) bool { return r.IntN(3) == 0 })
				}
			}
			check(t, g, Range(g))
			got := Uniform(g)
			check(t, g, got)
			for i := range g.Members {
				g.Members[i].Before = got[i]
			}
			for i, a := range Uniform(g) {
				if !a.Equal(got[i]) {
					t.Fatalf("seed %d, step %d: the second run changes\n%v to\n%v", seed, step, got, a)
				}
			}
			if g.Same {
				least, most := size(got[0]), 0
				for _, a := range got {
					least, most = min(least, size(a)), max(most, size(a))
				}
				if most-least > 1 {
					t.Fatalf("seed %d, step %d: some members have %d partitions and others %d", seed, step, most, least)
				}
			}
		}
	}
}

func benchmark(b *testing.B, same bool) {
	g := &Group{Partitions: map[kafka.TopicID]int32{}, Same: same}
	for i := range 100 {
		g.Partitions[kafka.TopicID{byte(i + 1)}] = 100
	}
	all := slices.SortedFunc(maps.Keys(g.Partitions), kafka.TopicID.Compare)
	for i := range 1000 {
		m := Member{ID: fmt.Sprintf("%04d", i), Topics: all}
		if !same {
			m.Topics = all[i%50:]
		}
		g.Members = append(g.Members, m)
	}
	for i, a := range Uniform(g) {
		g.Members[i].Before = a
	}
	g.Members = slices.Delete(g.Members, 500, 501)
	b.ReportAllocs()
	for b.Loop() {
		Uniform(g)
	}
}

// One of 1,000 members has left a group that reads 100 topics with 100 partitions each.
func BenchmarkUniformSame(b *testing.B)      { benchmark(b, true) }
func BenchmarkUniformDifferent(b *testing.B) { benchmark(b, false) }
