# make help says what there is.
SHELL := bash

.PHONY: help build test check sim seeds compat chaos history faults mixed guides extremes security bench record docs fuzz package image

help: ## this text
	@sed -n 's/^\([a-z]*\):.*## /  \1	/p' $(MAKEFILE_LIST)

build: ## bin/highwater, static
	CGO_ENABLED=0 go build -trimpath -o bin/highwater ./cmd/highwater

package: ## archives for Linux and macOS, Debian packages and SHA256SUMS, in dist/
	go run ./packaging package

image: ## a container image for amd64 and arm64, in dist/
	go run ./packaging image

test: ## everything that must hold before a change lands; installs what it needs
	.ci/run

check: ## the quick part of test: no other process, no Java
	.ci/run format vet staticcheck arch unit models

sim: ## the simulator
	.ci/run sim

seeds: ## 20,000 seeds of the simulator; about two hours of CPU
	go test -count=1 -timeout 3h -v ./internal/sim -run 'TestRaft$$|TestPartitions$$|TestOperations$$' -seeds 20000
	go test -count=1 -timeout 1h -v ./internal/sim -run 'TestDangerousSteps$$' -seeds 10000

compat: ## real clients, the real Kafka's tools, raw requests
	.ci/run peer golden compat security

chaos: ## the long runs of kills, pauses, network cuts and lost quorums; about an hour
	go test -count=1 -timeout 3h -v ./test/chaos -run 'Kill|Clients|Pauses|Cuts|LostQuorum' \
		-serve 1s -rounds 200 -client-rounds 300 -admin-kills 100 -pauses 50 -network-cuts 50 -lost-quorums 30
	go test -count=1 -timeout 3h -v ./test/takeover -run 'LostKafkaQuorum|Forecast' -lost-quorums 20 -damages 100

history: ## groups and transactions under 684 faults, and Kafka as a control; about an hour
	for run in 1 2 3 4; do go test -count=1 -timeout 1h -v ./test/chaos -run 'TestHistory$$' -faults 171 || exit; done
	go test -count=1 -timeout 1h -v ./test/chaos -run 'TestHistory$$' -faults 21 -broker kafka

faults: ## the same checker with 22 faults of each of the 14 kinds, and one of each for Kafka; half an hour
	for run in 1 2; do go test -count=1 -timeout 1h -v ./test/chaos -run 'TestHistory$$' -each-fault 11 || exit; done
	go test -count=1 -timeout 1h -v ./test/chaos -run 'TestHistory$$' -each-fault 1 -broker kafka

mixed: ## clusters of Highwater and the real Kafka, in every combination
	go test -count=1 -timeout 2h ./test/chaos -run Mixed -mixtures -v

guides: ## failures and growth as guides describe them, next to the real Kafka; OLDER=binary upgrades from another version
	go test -count=1 -timeout 1h -v ./test/guides -kafka -older='$(abspath $(OLDER))'

extremes: ## a million requests with extreme values, and lists of 200,000 elements; a quarter of an hour
	go test -count=1 -timeout 2h -v ./test/extremes -requests 1000000 -list-length 200000

security: ## removes each guard against a known vulnerability; 10,000 unfinished handshakes
	go test -count=1 -timeout 30m -v ./test/security -run 'Guards|Unfinished' -guards -strangers 10000

bench: build ## Highwater, the null broker and, if there is a java, Kafka, side by side; some minutes
	HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf
	HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf -nodes 3

record: ## asks the real Kafka anew what test/compat compares with
	go test -count=1 -timeout 30m ./test/compat -broker=kafka -record

docs: ## docs/config.md, from the tables in internal/config
	go test -count=1 -run '^TestDocs$$' ./internal/config -rewrite

fuzz: ## every fuzz target, a million executions each (FUZZ=1m: for a minute each)
	test/fuzz
