package main

import (
	"slices"
	"strings"
)

// The schema files are those of Kafka 4.4, which has dropped the first versions of some APIs
// (KIP-896). This file adds them again, as Kafka 3.9 has them.

// oldAPIs are the APIs that a broker of Kafka 3.9 serves from version 0 on, unlike Kafka 4.
var oldAPIs = strings.Fields(`Produce Fetch ListOffsets OffsetCommit OffsetFetch CreateTopics DeleteTopics
	OffsetForLeaderEpoch WriteTxnMarkers DescribeAcls CreateAcls DeleteAcls DescribeConfigs AlterReplicaLogDirs
	DescribeLogDirs CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken`)

// addedIn has the first version of each field that is in Kafka 4's first one, but not in 0.
var addedIn = map[string]map[string]int16{
	"ProduceRequest":               {"TransactionalId": 3},
	"ProduceResponse":              {"ThrottleTimeMs": 1, "LogAppendTimeMs": 2},
	"FetchRequest":                 {"MaxBytes": 3, "IsolationLevel": 4},
	"FetchResponse":                {"ThrottleTimeMs": 1, "LastStableOffset": 4, "AbortedTransactions": 4},
	"ListOffsetsResponse":          {"Timestamp": 1, "Offset": 1},
	"OffsetCommitRequest":          {"GenerationIdOrMemberEpoch": 1, "MemberId": 1, "RetentionTimeMs": 2},
	"CreateTopicsRequest":          {"ValidateOnly": 1},
	"CreateTopicsResponse":         {"ErrorMessage": 1, "ThrottleTimeMs": 2},
	"DeleteTopicsResponse":         {"ThrottleTimeMs": 1},
	"OffsetForLeaderEpochRequest":  {"CurrentLeaderEpoch": 2},
	"OffsetForLeaderEpochResponse": {"LeaderEpoch": 1, "ThrottleTimeMs": 2},
	"DescribeAclsRequest":          {"PatternTypeFilter": 1},
	"DescribeAclsResponse":         {"PatternType": 1},
	"CreateAclsRequest":            {"ResourcePatternType": 1},
	"DeleteAclsRequest":            {"PatternTypeFilter": 1},
	"DeleteAclsResponse":           {"PatternType": 1},
	"DescribeConfigsRequest":       {"IncludeSynonyms": 1},
	"DescribeConfigsResponse":      {"ConfigSource": 1, "Synonyms": 1},
}

// droppedAfter has the fields that only the old versions have, by the field before them.
var droppedAfter = map[string]field{
	"ListOffsetsRequest.Timestamp":        {Name: "MaxNumOffsets", Type: "int32", Versions: versions{0, 0}},
	"ListOffsetsResponse.ErrorCode":       {Name: "OldStyleOffsets", Type: "[]int64", Versions: versions{0, 0}},
	"OffsetCommitRequest.CommittedOffset": {Name: "CommitTimestamp", Type: "int64", Versions: versions{1, 1}},
	"DescribeConfigsResponse.ReadOnly":    {Name: "IsDefault", Type: "bool", Versions: versions{0, 0}},
}

// addOldVersions extends a message down to version 0 if its API is one of oldAPIs.
func (m *message) addOldVersions() {
	if api := strings.TrimSuffix(strings.TrimSuffix(m.Name, "Request"), "Response"); slices.Contains(oldAPIs, api) {
		m.Fields = m.withOldVersions(m.Fields)
		m.Versions.lo = 0
	}
}

func (m *message) withOldVersions(fields []*field) (out []*field) {
	for _, f := range fields {
		for _, v := range []*versions{&f.Versions, f.Nullable} {
			if v != nil && v.lo == m.Versions.lo {
				v.lo = addedIn[m.Name][f.Name]
			}
		}
		f.Fields = m.withOldVersions(f.Fields)
		out = append(out, f)
		if dropped, ok := droppedAfter[m.Name+"."+f.Name]; ok {
			out = append(out, &dropped)
		}
	}
	return out
}
