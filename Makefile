# make help lists the targets. docs/contributors/development.md explains the tiers.
SHELL := bash

# The campaigns, by subject. A subject is a target too, and runs all of its campaigns.
campaigns.simulators := seeds mutants
campaigns.faults := chaos history power rot drills scenarios failover calm sites together unfriendly extremes
campaigns.compat := mixed oldclients
campaigns.features := backup mirror security standby tiered undelete zookeeper
campaigns.observe := lag metrics
campaigns.scale := overload size millions soak year
campaigns.deploy := containers kubernetes
campaigns.general := suites stress fuzz vulnerabilities
subjects := simulators faults compat features observe scale deploy general
campaigns := $(foreach subject,$(subjects),$(campaigns.$(subject)))
.PHONY: help build package image images setup quick test check integration system nightly $(subjects) $(campaigns) bench record docs site formats

help: ## this text
	@sed -n 's/^\([a-z-]*\):.*## /  \1	/p; s/^## //p' $(MAKEFILE_LIST) | expand -t 20

build: ## bin/highwater, static
	CGO_ENABLED=0 go build -trimpath -o bin/highwater ./cmd/highwater

package: ## archives for Linux and macOS, Debian packages and SHA256SUMS, in dist/; needs Node.js
	go run ./packaging package

image: ## the minimal container image for amd64 and arm64, in dist/
	go run ./packaging image

images: image ## also the full image, which has a shell; needs apt-get
	go run ./packaging full-image

bench: build ## Highwater, the null broker and, if there is a java, Kafka, side by side
	HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf -steady
	HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf -apps -chart bin/applications.svg
	HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf
	HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf -nodes 3
	HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf -mirror
	HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf -tiered
	if [ "$$(id -u)" = 0 ]; then HIGHWATER_BINARY=$(CURDIR)/bin/highwater go run ./test/perf -modelled; \
		else echo "the rows on modelled hardware are left out: they need root"; fi

record: ## asks the real Kafka again for the answers that test/compat/api and test/compat/oldclients expect
	go test -tags integration -count=1 -timeout 30m ./test/compat/api -broker=kafka -record
	go test -tags integration -count=1 ./test/compat/oldclients -run 'TestAnswers|TestVersions' -parallel 1 -kafka -record

console: ## internal/observe/console/dist, from web; needs Node.js
	cd web && npm ci && npm run format && npm run build

console-test: build ## the console in Chromium; SCREENSHOTS=DIR saves every page
	cd web && npm ci && HIGHWATER_BINARY=$(CURDIR)/bin/highwater npm test

console-scale: build ## how long the console's pages take in a large cluster
	cd web && npm ci && HIGHWATER_BINARY=$(CURDIR)/bin/highwater npm run scale

site: ## the manual as a site with a search, in web/site/dist; needs Node.js
	cd web && npm ci && npm run site

formats: ## golden values for new stored types and fields; RELEASE=VERSION writes those of a release
	go test $$(grep -rl --include=formats_test.go pin.Check ./internal ./test | xargs -n1 dirname) -run '^TestFormats$$' -write-formats $(or $(RELEASE),unreleased)

docs: ## docs/reference/config.md, from the tables in internal/config
	go test -count=1 -run '^TestDocs$$' ./internal/config -rewrite

## Tiers of tests:
setup: ## installs what the tiers need; the only target that installs packages
	.ci/run setup

# Without flags for the compiler, this reuses what go build and go run have compiled.
quick: ## the tests of the pure packages; about a minute once go run or go build has compiled the binary
	GOGC=400 go test -short -vet=off $$(awk -F '"' '$$3 ~ /^, pure/ { print "./" $$2 }' internal/arch/table_test.go)

# Most of a first run is compilation, and inlining is a third of that. Tests that count allocations
# need it in the packages of "inlined". GOFLAGS also reaches the tests that run the compiler.
# Tests with nodes often wait, so each core gets two packages.
ours := github.com/highwater/highwater/internal
inlined := std github.com/klauspost/compress/... $(ours)/coordinator/... $(ours)/kafka $(ours)/metadata
lean := -vet=off '-gcflags=all=-dwarf=false -l' $(inlined:%=-gcflags=%=-dwarf=false)

test: ## the tests of go test ./..., compiled more quickly; needs only Go
	GOGC=400 GOFLAGS="$$(go env GOFLAGS) $(lean)" go test -p $$((2 * $$(getconf _NPROCESSORS_ONLN))) $(or $(ARGS),./...)

check: ## test, the linters and the race detector
	APT=no .ci/run check

integration: ## real processes, next to Kafka and with other clients
	APT=no .ci/run integration

system: ## power cuts, network cuts and packages; needs root
	APT=no .ci/run system

nightly: ## all campaigns below; takes most of a day on two cores, and needs root
	$(MAKE) -k -j1 $(campaigns)

$(subjects):
	$(MAKE) -k -j1 $(campaigns.$@)

# Each campaign gets a new seed, unless SEED names one. The tiers above use fixed ones, so that they repeat.
SEED := $(or $(SEED),$(shell date +%s))
long := HIGHWATER_SEEDS=all go test -tags integration,system -count=1 -timeout 3h -v

## The simulators and models (make simulators):
seeds: ## 20,000 seeds of the simulator, and all of the log's models; about five hours of CPU
	$(long) ./internal/sim -run 'TestRaft$$|TestPartitions$$|TestOperations$$' -first $(SEED) -seeds 20000
	$(long) ./internal/sim -run 'TestFloor$$' -first $(SEED) -seeds 5000
	$(long) ./internal/sim -run 'TestTorn' -first $(SEED) -seeds 2000
	$(long) ./internal/sim -run 'TestDangerousSteps$$' -first $(SEED) -seeds 10000
	$(long) ./internal/sim -run 'TestUncleanElections$$|TestEpochPerFailover$$' -first $(SEED) -seeds 500 -losses 200
	$(long) ./internal/sim -run 'TestCompaction$$|TestDetection$$|TestLogErrors$$|TestFailedSyncs$$|TestMovesWithDeletions$$|TestSalvage$$|TestScenarios$$' -first $(SEED) -seeds 100
	$(long) ./internal/log/storage -all-seeds
	$(long) ./internal/cluster/controller -run RandomOperations -rapid.seed $(SEED) -rapid.checks 5000
	$(long) ./internal/sim/zksim -run 'TestMigration$$' -first $(SEED) -seeds 1500

mutants: ## removes one rule at a time; the simulator or the log's model must notice
	$(long) ./internal/sim ./internal/log/storage ./internal/partition/scrub ./internal/partition/repair ./internal/cluster/controller -run Mutant -mutants 200
	$(long) ./internal/sim/zksim -run Mutant -mutants 1500

## Faults of nodes, disks, networks and clients (make faults):
chaos: ## kills, pauses, network cuts and lost quorums; about an hour
	$(long) ./test/faults/chaos -seed $(SEED) -timed -run 'Kill|Clients|Pauses|Cuts|LostQuorum|MajorityLost|ControlledShutdown' \
		-serve 1s -rounds 200 -client-rounds 300 -admin-kills 100 -pauses 50 -network-cuts 50 -lost-quorums 30
	$(long) ./test/compat/takeover -seed $(SEED) -damageseed $(SEED) -run 'LostKafkaQuorum|Forecast|Random' -lost-quorums 20 -damages 100

history: ## groups and transactions under random faults, under each kind, and on modelled hardware, with Kafka as a control; two hours
	for run in 1 2 3 4; do $(long) ./test/faults/chaos -seed $$(($(SEED) + run)) -run 'TestHistory$$' -faults 171 || exit; done
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestHistory$$' -faults 24 -broker kafka
	for run in 1 2; do $(long) ./test/faults/chaos -seed $$(($(SEED) + run)) -run 'TestHistory$$' -each-fault 11 || exit; done
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestHistory$$' -each-fault 1 -broker kafka
	for run in 1 2; do $(long) ./test/faults/chaos -seed $$(($(SEED) + run)) -run 'TestHistory$$' -modelled -hints -backup -each-fault 5 || exit; done

power: ## 100 power failures of whole clusters under load, on ext4 and XFS; ten minutes
	$(long) ./test/faults/power -seed $(SEED) -parallel 2 -failures 25 $(ARGS)

rot: ## damages segments, in the simulator and under load; about an hour
	$(long) ./internal/sim -run 'Rot$$|TestLostFiles$$' -first $(SEED) -seeds 5000
	$(long) ./internal/sim -run 'TestSlowDisks' -first $(SEED) -seeds 1000
	$(long) ./test/faults/chaos -seed $(SEED) -run TestAlternation -alternations 20
	$(long) ./internal/partition/scrub -run 'Models|PowerCuts' -seeds 2000
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestRot$$|TestRotWithKafka' -rot-rounds 100 -mixtures

drills: ## the same disasters for Kafka and for Highwater, which must not do worse; a quarter of an hour
	$(long) ./test/faults/drills -parallel 4 $(ARGS)

scenarios: ## failures and growth next to the real Kafka; OLDER=binary upgrades from another version
	$(long) ./test/faults/scenarios -kafka -older='$(abspath $(OLDER))'

failover: ## times the answer to silent and killed nodes, next to Kafka, and how clients follow; 40 minutes
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestFailover$$' -failovers 10 -kafka-failovers 3 $(ARGS)
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestSilentClients$$' -silent-clients 10
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestHintedClients$$' -hinted-clusters 5
	test/peer/install 3.9.0 && test/peer/python 2.10.0 # the matrix runs in a network without a registry
	$(long) ./test/faults/chaos -run 'TestHintsMatrix$$' -hints-matrix 40s
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestHistory$$' -hints -faults 40

calm: ## no leader may change under CPU load, packet loss and short pauses; half an hour
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestCalm$$' -calm 30m $(ARGS)

sites: ## loses a site, in the simulator and 40 times under load; half an hour
	$(long) ./internal/sim -run 'TestRacks$$|TestLostSite$$|TestLostBroker$$' -first $(SEED) -seeds 5000
	$(long) ./test/faults/chaos -seed $(SEED) -run TestLostSite -lost-sites 40

together: ## all features at once: in the simulator, and in the history test with a standby and with S3; an hour
	$(long) ./internal/sim -run 'TestTogether$$|TestLapses$$' -first $(SEED) -seeds 2000
	$(long) ./internal/sim -run 'TestTieredDamage|TestStandbyDamage' -first $(SEED) -seeds 2000
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestHistory$$' -together -each-fault 3
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestHistory$$' -together -tiered -each-fault 3

unfriendly: ## kills, power failures, bad clients, an upgrade from the last release and the way back, with a standby and with S3; 35 minutes
	$(long) ./test/faults/unfriendly -seed $(SEED) -parallel 2 -duration 30m $(ARGS)

extremes: ## a million requests with extreme values, and lists of 200,000 elements; a quarter of an hour
	$(long) ./test/faults/extremes -seed $(SEED) -requests 1000000 -list-length 200000

## Next to Kafka and its old clients (make compat):
mixed: ## clusters of Highwater and Kafka 4.4 in every combination, and with Kafka 3.9; compaction of all its directories
	$(long) ./test/faults/chaos -seed $(SEED) -run 'Mixed|BesideKafka|TestUncleanElection$$' -mixtures -unclean-with-kafka
	$(long) ./test/compat/takeover -seed $(SEED) -run Compact -compact-all

oldclients: ## clients that Kafka 4 refuses keep running while Highwater replaces Kafka 3.9; three minutes
	$(long) ./test/compat/oldclients -parallel 8
	$(long) ./test/compat/oldclients -parallel 8 -short -kafka

## One feature each (make features):
backup: ## backups: the simulator, its mutants, ten restored points of each of four banks, and Kafka 3.9 and 4.4 as the source
	$(long) ./internal/sim -run 'TestBackup$$|TestRestoreCluster$$|TestRestoreLostSegment$$|TestMutants/^(backup|restore)-' -first $(SEED) -seeds 5000 -mutants 200
	$(long) ./test/backup -parallel 2 -points 10

mirror: ## MirrorMaker: its model and mutants, 10 changes with Java's, 100 kills, and 20 moves of consumers and back; 15 minutes
	$(long) ./internal/mirror -run 'Model|Mutants' -seeds 20000 -mutants 20000
	$(long) ./internal/mirror -run Guards -guards
	$(long) ./test/mirror -seed $(SEED) -run Interchange -replacements 10
	$(long) ./test/mirror -seed $(SEED) -run Kills -kills 100
	$(long) ./test/mirror -seed $(SEED) -run 'Moves|NeverGoBack|Circles|Identity' -parallel 8 -round-trips 20 -restarts 10 -refreshes 60
	$(long) ./test/mirror -seed $(SEED) -run Memory -parallel 1 -backlog 4096

security: ## removes each guard against a known vulnerability; 10,000 unfinished handshakes; tokens next to Strimzi's library
	$(long) ./test/security -run 'Guards|Unfinished' -guards -strangers 10000
	$(long) ./test/security -run StrimziOAuth -record-oauth

standby: ## two clusters: the simulator, its mutants, 100 switches, 20 promotions, applications, also over TLS, 50,000 partitions, Kafka as the source, and the lag; an hour
	$(long) ./internal/sim -run 'TestStandby$$|TestStandbyRefill|TestStandbyDeletions|TestCut$$|TestPromotedCoordinators|TestMutants/^standby-' -first $(SEED) -seeds 5000 -mutants 200
	$(long) ./test/standby -parallel 1 -switches 100 -promotions 20 -rounds 20 -partitions 50000 -kafkas 3.9.2,4.4.0 -measure 20s

tiered: ## tiered storage: the simulator, Kafka with Aiven's plug-in, SeaweedFS, MinIO, and the history test with a failing S3; needs micromamba
	$(long) ./internal/sim -run 'TestTiered$$|TestTieredLoss$$|TestTieredEnding$$|TestMutants/^tiered-' -first $(SEED) -seeds 5000 -mutants 200
	$(long) ./internal/sim -run TestTieredRecovery -first $(SEED) -seeds 500
	$(long) ./test/tiered
	$(long) ./test/faults/chaos -seed $(SEED) -run 'TestHistory$$' -tiered -each-fault 3

undelete: ## deletes and restores topics: the simulator, its mutants, and 50 topics that Kafka then serves
	$(long) ./internal/sim -run 'TestUndelete$$|TestMutants/^undelete-' -first $(SEED) -seeds 5000 -mutants 200
	$(long) ./test/faults/chaos -run 'TestUndelete$$' -undeleted 50 -mixtures

zookeeper: ## the migration: Kafka 3.6, the ways back, failures, 12 interruptions, and the time of the copy
	test/peer/archive 3.6.0
	$(long) ./test/zookeeper -seed $(SEED) -run 'TestMigration$$' -kafka 3.6.0
	$(long) ./test/zookeeper -seed $(SEED) -run 'WayBack|Obstacles|Interruptions|CopyTime' -interruptions 12 -topics 5000

## Monitoring (make observe):
lag: ## real consumers lag for each cause, and healthy ones raise no alert during rolling restarts; 13 minutes
	$(long) ./test/observe/metrics -run 'LagCauses|HealthyGroups' -lag 10m

metrics: ## the metrics next to Kafka's and to jmx_exporter's, and their time for 10,000 partitions; RULES=directory
	$(long) ./test/observe/metrics -run 'Counters|ScrapeTime' -kafka -partitions 10000
	$(long) ./test/observe/metrics -run RuleFile -rules '$(abspath $(or $(RULES),test/observe/metrics/testdata/rules))' -partitions 10000

## Load, size and age (make scale):
overload: ## too little CPU, frozen and saturated volumes, and a full link; a quarter of an hour
	$(long) ./test/scale/overload $(ARGS)

size: ## 100,000 partitions and 10,000 connections, next to a tenth of each; 35 minutes
	$(long) ./test/scale/growth -run 'Partitions|TestConnections' -partitions 100000 -connections 10000 -watch 1m $(ARGS)

millions: ## the controllers' cost of a broker's events with two million partitions, next to Kafka's; three minutes and 6 GiB
	$(long) ./test/scale/millions -partitions 2000000 -brokers 200 -warm-ups 3 -rounds 5 -kafka 1 $(ARGS)

soak: ## 100,000 topics, groups and clients come and go; what the nodes use must level off; two hours
	$(long) ./test/scale/growth -run TestSoak -soak 2h $(ARGS)

year: ## under a fast clock, one node lives for a year, and three with a tiered topic or a standby; they must be as good as new; an hour
	$(long) ./test/scale/year -timed -days 365 $(ARGS)
	$(long) ./test/scale/year -timed -days 365 -run TestYear -nodes 3 -budget 20m -tiered $(ARGS)
	$(long) ./test/scale/year -timed -days 365 -run TestYear -nodes 3 -budget 20m -standby $(ARGS)

## Images and the chart (make deploy):
containers: ## the full image with Testcontainers and three nodes; its size and start time; needs Node 26
	$(long) ./test/deploy/containers -campaign

kubernetes: ## the Helm chart and pods like Strimzi's on a real Kubernetes, under load; needs micromamba; 20 minutes
	$(long) ./test/deploy/kubernetes -cluster

## The whole tree (make general):
suites: ## all cases and rounds of the suites that the tiers run with -short
	$(long) -p 1 ./test/faults/chaos ./test/compat/takeover -seed $(SEED)
	$(long) -p 1 ./test/compat/api ./test/faults/scenarios ./test/observe/logs ./test/compat/replay ./test/manual/...

stress: ## the tests of node and cli, 20 times beside a process that takes one core
	yes >/dev/null & trap "kill $$!" EXIT; for run in {1..20}; do go test -count=1 ./internal/node ./internal/cli/... || exit; done

fuzz: ## every fuzz target, a million executions each (FUZZ=1m: for a minute each)
	test/fuzz

vulnerabilities: ## known vulnerabilities in Go and the linked modules; needs the internet, or ARGS='-db file://DIRECTORY'
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(ARGS) ./cmd/highwater
