# Every target sets up what it needs and is idempotent. `make help` lists them.
SHELL := /bin/bash
# Unless PYTHON names an interpreter, tools/prepare chooses one.
PYTHON ?=
VENV ?= .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed
WORKERS ?= 2
ENGINE := postgresql
PG_MAJOR ?= 17
# The long suites run on the major version of the engine image, unless PG_BIN names other programs.
SHIPPED = PG_BIN="$(or $(PG_BIN),$(CURDIR)/.programs/postgresql-$(PG_MAJOR)/bin)"
# Without bytecode each of the tests' many Python processes would compile the project again.
unexport PYTHONDONTWRITEBYTECODE
# tools/prepare installs these programs, if the machine lacks them or has older ones
export PATH := $(CURDIR)/.programs/gcc/commands:$(CURDIR)/.programs/java/bin:$(PATH):$(CURDIR)/.programs/kubernetes/bin:$(CURDIR)/.programs/helm/bin

.DEFAULT_GOAL := help
.PHONY: help setup runtime packages base-image check units static test test-long test-files test-arm64 tour tour-programs test-tables gate test-changed test-all test-nightly coverage test-programs server postgresql mysql programs guests suite background installcheck sim mutants growth demo soak bench images server-images release release-images release-image-names version kind kind-down site conda-image postgis-image mysql-image s3-image image-names docs screenshot manifest e2e clean

help:  ## this list
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## */\t/' | expand -t 14

setup: $(STAMP)  ## virtual environment with the pinned dependencies

NATIVE_FOLDERS := $(addprefix engine/borealis_engine/,volume/fastpath instance/preload engines/*/fastpath engines/*/preload engines/mysql/plugin)
NATIVE := $(filter-out %/layout.h,$(wildcard tools/fastpath_*.py $(foreach files,*.[ch] *.py build,$(NATIVE_FOLDERS:%=%/$(files)))))
define install
	PYTHON=$(PYTHON) tools/prepare venv $(VENV)
	tools/pins > $(VENV)/constraints.txt
	$(BIN)/python -m tools.install '$(1)'
endef
$(STAMP): .python-version pyproject.toml constraints.txt $(NATIVE)
	$(call install,.[dev])
	@touch $@

# Borealis without the tools of its developers, unless these are installed already
runtime: $(or $(wildcard $(STAMP)),$(VENV)/.runtime)
$(VENV)/.runtime: .python-version pyproject.toml constraints.txt $(NATIVE)
	$(call install,.)
	@touch $@

# Comes first, so that a user who is not root learns of all missing packages at once
packages:
	@PYTHON=$(PYTHON) VENV=$(VENV) tools/prepare packages $(PROGRAMS)

check: setup  ## format, lint, types, contracts and fast tests
	$(MAKE) --no-print-directory --jobs 2 static units

units: setup
	$(BIN)/pytest -n $(WORKERS) --dist worksteal -m "not (slow or postgres or cluster or long)"

static: setup
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

# `test` and `test-long` together run each test and each schedule once.
test: packages  ## check, 140 simulated schedules, real PostgreSQL, a whole cluster with failover, backtrack and restore
	$(MAKE) --no-print-directory --jobs 2 setup test-programs
	$(MAKE) --no-print-directory --jobs 2 suite background MARKS="not long" BACKGROUND="static sim SEEDS=100"

test-long: guests  ## all other tests but those on kind, and 560 more schedules; needs micromamba (DEPTH=full repeats more)
	$(SHIPPED) $(MAKE) --no-print-directory --jobs 2 suite background MARKS="long and not tour" \
		BACKGROUND="sim FIRST_SEED=100 SEEDS=$(if $(filter full,$(DEPTH)),1900,400)"
	$(MAKE) --no-print-directory tour ENGINE=postgresql
	$(MAKE) --no-print-directory tour ENGINE=mysql

test-files: setup postgresql  ## the tests in FILES=..., on the PostgreSQL of the long suites (PG_MAJOR=16; MARKS=core)
	$(SHIPPED) $(BIN)/pytest $(FILES) -m "$(MARKS)" -rfEs --durations 5

test-arm64: setup  ## the tests of the native libraries for arm64, under qemu-user
	tools/test-arm64

tour: setup tour-programs  ## one encrypted cluster passes through every feature under load (ENGINE=mysql; STOP=backtrack runs one stop)
	$(BIN)/pytest local/tests/tour -m "$(if $(findstring mysql,$(ENGINE)),,not )mysql" -k "$(STOP)" -vv -rfEs --durations 10

tour-programs:
	tools/prepare prometheus
ifeq ($(findstring mysql,$(ENGINE)),)
	tools/prepare postgresql-17
	tools/prepare postgresql-18
	tools/prepare pgbouncer
else
	tools/prepare mysql
endif

test-tables: setup
	$(BIN)/pytest operator/tests -n $(WORKERS) --dist worksteal -m "sampled and long" -rfEs --durations 5

RUN_JOBS = $(BIN)/python -m tools.ci $@ $(if $(RESTART),--restart) $(if $(ONLY),--only '$(value ONLY)') $(if $(RECORD),--record) \
	$(if $(SHARD),--shard $(SHARD)) $(if $(ANY_TREE),--any-tree)

gate: guests  ## every feature once: `make test`, both tours, the core tests, and kind (ONLY=pattern)
	$(RUN_JOBS)

test-changed: guests  ## the other tests that recent commits can reach (MINUTES=20; CI_BASE=commit)
	$(RUN_JOBS) $(if $(MINUTES),--minutes=$(MINUTES))

test-all: guests  ## all of the project's own tests; continues an unfinished run (RESTART=1; ONLY=pattern; SHARD=2/8; ANY_TREE=1; RECORD=1 writes the seconds for CI)
	$(RUN_JOBS)

test-nightly: guests  ## outside suites, soaks and the other major versions; with the variables of test-all
	$(RUN_JOBS)

coverage: export COVERAGE_FILE := $(CURDIR)/.stamps/coverage/data
coverage: setup  ## the share of each package's lines that the gate executes outside kind, in all processes (ONLY=pattern)
	$(BIN)/coverage erase
	@COVERAGE_PROCESS_START="$(CURDIR)/pyproject.toml" BOREALIS_DEADLINE_SCALE=3 $(MAKE) --no-print-directory gate ONLY='$(or $(value ONLY),^(?!e2e))'; \
	status=$$?; \
	$(BIN)/coverage combine --quiet || exit; \
	for package in engine local manage operator; do echo "$$package: $$($(BIN)/coverage report --include="$$package/*" --format=total) %"; done; \
	exit $$status

test-programs:
	tools/prepare postgres
	tools/prepare helm || echo "going on without the tests of the chart" >&2

server:
	tools/prepare server

postgresql:
	$(if $(PG_BIN),,tools/prepare postgresql-$(PG_MAJOR))

mysql:
	tools/prepare mysql

# The suites run on MySQL 8.4, unless MYSQL_SERIES=9.7 or MYSQL_BIN names other programs.
ifneq ($(filter-out 8.4,$(MYSQL_SERIES)),)
export MYSQL_BIN := $(CURDIR)/.programs/mysql-$(MYSQL_SERIES)/bin
.PHONY: mysql-series
mysql programs test-files installcheck demo: mysql-series
mysql-series:
	tools/prepare mysql-$(MYSQL_SERIES)
endif

programs: postgresql
	tools/prepare postgres
	tools/prepare postgresql-15
	tools/prepare postgresql-16
	tools/prepare postgresql-18
	tools/prepare valgrind
	tools/prepare xfsprogs
	tools/prepare mysql
	tools/prepare seaweedfs
	tools/prepare vault
	tools/prepare prometheus
	tools/prepare pgbouncer
	tools/prepare actionlint
	tools/prepare syft
	tools/prepare helm
	tools/prepare helm-4

guests: setup programs  # both may call apt
	tools/prepare guests
	tools/prepare synapse
	tools/prepare browser
	tools/prepare mermaid

# The tests of a file share servers and clusters, so a file stays with one worker. Left to itself, xdist begins the
# files of few tests last. These take minutes, and the other workers would wait.
suite: setup
	$(BIN)/pytest -n $(WORKERS) --dist loadfile --no-loadscope-reorder -m "$(MARKS)" -rfEs --durations 10

# Static checks and schedules have no deadlines: they take the CPU time that waiting tests leave.
background: setup
	nice -n 19 $(MAKE) --no-print-directory $(BACKGROUND)

# PostgreSQL 19 is not among the machine's packages, so its programs and its source are prepared.
ifeq ($(PG_MAJOR),19)
SOURCE_PACKAGE := postgresql-$(or $(SUITES),$(PG_MAJOR))-source
INSTALLCHECK_ENV = $(SHIPPED) PG_SOURCE="$(or $(PG_SOURCE),$(CURDIR)/.programs/$(SOURCE_PACKAGE)/source.tar.bz2)"
.PHONY: postgresql-source
installcheck: postgresql postgresql-source
postgresql-source:
	$(if $(PG_SOURCE),,tools/prepare-unstable $(SOURCE_PACKAGE))
endif

# The suites are fetched when it runs; where they cannot be had, this says why.
installcheck: setup  ## PostgreSQL's own suites against encrypted local clusters (PLAIN=1: not encrypted; SMALL_DISKS=1: a cache that spills; UPGRADE=1: a major upgrade beside pg_upgrade; PG_MAJOR=19, also with SUITES=18; ENGINE=mysql: clients, Django and SQLAlchemy, or only PARTS=...)
	tools/prepare $(PROGRAMS)
	$(if $(filter mysql,$(PROGRAMS)),tools/prepare mysqlclient)
	$(if $(UPGRADE),tools/prepare postgresql-18)
	$(INSTALLCHECK_ENV) $(BIN)/python -m installcheck --engine $(ENGINE) $(if $(UPGRADE),--upgrade) $(if $(PLAIN),--plain) $(if $(SMALL_DISKS),--small-cache) $(if $(LONG),--long) $(if $(MINUTES),--minutes $(MINUTES)) $(if $(PARTS),--parts $(PARTS))

docs: setup  ## the generated parts of the manual: reference, figures, layout of the source
	$(BIN)/python -m tools.reference
	$(BIN)/python -m benchmarks --render

site: setup  ## the manual as a site with search and diagrams, in build/site
	tools/prepare mermaid
	$(BIN)/python -m tools.site

SEEDS ?= 2000
FIRST_SEED ?= 0
sim: setup  ## simulated schedules of the log protocol and their oracle (SEEDS=2000; SEED=n shows one; WITHOUT=3-5,9 UNTIL=2 REGIONS=2)
	$(BIN)/python -m borealis_engine.testing.simulator.sim $(if $(filter command line,$(origin REGIONS)),--regions $(REGIONS)) $(if $(SEED),--seed $(SEED) \
		$(if $(DEVELOPMENT),--development) $(if $(WITHOUT),--without $(WITHOUT)) $(if $(UNTIL),--until $(UNTIL)),--first $(FIRST_SEED) --seeds $(SEEDS))

mutants: setup  ## one known bug at a time in the core, and which schedules and scripts catch it (SEEDS=300)
	$(BIN)/python -m borealis_engine.testing.simulator.mutation --seeds $(if $(filter command line,$(origin SEEDS)),$(SEEDS),300)

growth: setup  ## a volume that grows from nothing to 128 TiB, without disks: the operator's planning and the placement of blobs
	$(BIN)/python -m benchmarks.growth

PROGRAMS = $(if $(findstring mysql,$(ENGINE)),mysql,postgres)
demo: packages  ## a cluster on this machine without Kubernetes: load, a killed writer, an undone DELETE (ENGINE=mysql; KEEP=1 keeps it; REGIONS=2: a switchover between two regions)
	@$(MAKE) --no-print-directory --silent --jobs 2 runtime $(if $(filter mysql,$(PROGRAMS)),mysql,server)
	@$(BIN)/python -m borealis_local.demo_start --engine $(ENGINE) $(if $(KEEP),--keep) $(if $(REGIONS),--regions $(REGIONS))

soak: setup $(if $(findstring mysql,$(ENGINE)),mysql,postgresql)  ## an encrypted local cluster under load, with random kills, freezes and power cuts (ENGINE=mysql MINUTES=5 SEED=n REPORT=file PLAIN=1; TRAVEL=1: clones, backtracks; SMALL_DISKS=1: instances that spill; EARLY_RELEASE=1: commits that release their locks at once; OPERATIONS=1: overlapping operations, also with REGIONS=2)
	$(if $(OPERATIONS),tools/prepare pgbouncer)
	$(SHIPPED) $(BIN)/python -m borealis_local.soak --engine $(ENGINE) $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) \
		$(if $(REPORT),--report $(REPORT)) $(if $(TRAVEL),--travel) $(if $(OPERATIONS),--operations) $(if $(REGIONS),--regions $(REGIONS)) $(if $(PLAIN),--plain) \
		$(if $(SMALL_DISKS),--small-disks) $(if $(EARLY_RELEASE),--early-release)

bench: setup postgresql  ## against stock PostgreSQL and MySQL; writes docs/reference/performance.md (8 hours; LONG=1; QUICK=1; PARTS=mysql; MINUTES=150 is a limit)
	$(if $(filter upgrade postgresql,$(or $(PARTS),upgrade)),tools/prepare postgresql-18)
	$(if $(filter failover postgresql,$(or $(PARTS),failover)),tools/prepare pgbouncer)
	$(if $(filter mysql%,$(or $(PARTS),mysql)),tools/prepare mysql && tools/prepare sysbench)
	$(SHIPPED) $(BIN)/python -m benchmarks $(if $(QUICK),--quick --output benchmarks/results/quick.json) $(if $(DIR),--directory $(DIR)) \
		$(if $(LONG),--long) $(if $(TURN),--seconds $(TURN)) $(if $(ROUNDS),--rounds $(ROUNDS)) \
		$(if $(MINUTES),--minutes $(MINUTES)) $(if $(PARTS),--parts $(PARTS))

# --- images, manifest, Kubernetes -----------------------------------------------------------------------------------
BASE ?= debian:trixie-slim
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
IMAGE_PREFIX := $(if $(REGISTRY),$(REGISTRY)/)borealis
OPERATOR_IMAGE ?= $(IMAGE_PREFIX)/operator:$(VERSION)
ENGINE_IMAGE ?= $(IMAGE_PREFIX)/engine:$(PG_MAJOR)-$(VERSION)
POSTGIS_IMAGE ?= $(IMAGE_PREFIX)/engine-postgis:$(PG_MAJOR)-$(VERSION)
MYSQL_IMAGE ?= $(IMAGE_PREFIX)/engine-mysql:$(or $(MYSQL_SERIES),8.4)-$(VERSION)
CLIENT_IMAGE ?= $(IMAGE_PREFIX)/client:$(VERSION)
engine_image = $(subst :$(PG_MAJOR)-,:$(1)-,$(ENGINE_IMAGE))
postgis_image = $(subst :$(PG_MAJOR)-,:$(1)-,$(POSTGIS_IMAGE))
OTHER_MAJORS = $(filter-out $(PG_MAJOR),$(MAJORS))
DOCKER_BUILD := docker build --quiet $(if $(PLATFORM),--platform $(PLATFORM))
STAGE := borealis/engine-stage
# An index of one's own for pip inside the builds, if the environment names one.
BUILD := $(DOCKER_BUILD) --build-arg BASE=$(if $(REFRESH),$(STAGE):base,$(BASE)) \
	$(if $(PIP_INDEX_URL),--build-arg PIP_INDEX_URL) $(if $(PIP_EXTRA_INDEX_URL),--build-arg PIP_EXTRA_INDEX_URL)

images: server-images  ## operator, engine and client images (PLATFORM=linux/amd64, REGISTRY=..., BASE=..., PG_MAJOR=..., OPERATOR_IMAGE=...; MAJORS="15 16 18": these engines too; REFRESH=1: with the latest security fixes; PG_SOURCE=pgdg: all from PostgreSQL's apt repository)
	$(BUILD) --file images/client.Dockerfile --build-arg ENGINE=$(ENGINE_IMAGE) --tag $(CLIENT_IMAGE) .

# On a new base, docker reuses no layer of an earlier build, and the images of this one still share theirs.
base-image:
ifneq ($(REFRESH),)
	$(DOCKER_BUILD) --pull --no-cache --file images/base.Dockerfile --build-arg BASE=$(BASE) --tag $(STAGE):base images
endif

server-images: base-image
	$(BUILD) --file images/operator.Dockerfile --tag $(OPERATOR_IMAGE) .
	$(BUILD) --file images/engine.Dockerfile --build-arg PG_MAJOR=$(PG_MAJOR) $(if $(PG_SOURCE),--build-arg PG_SOURCE=$(PG_SOURCE)) --tag $(ENGINE_IMAGE) .
	for major in $(OTHER_MAJORS); do \
		$(BUILD) --file images/engine.Dockerfile --build-arg PG_MAJOR=$$major $(if $(PG_SOURCE),--build-arg PG_SOURCE=$(PG_SOURCE)) --tag $(call engine_image,$$major) . || exit; \
	done

# For the scenarios of major upgrades on kind, after `make images`. Prints the name of the image.
CONDA_MAJOR ?= 18
CONDA_IMAGE ?= borealis/engine-conda:$(CONDA_MAJOR)-$(VERSION)
conda-image:
	@tools/prepare postgresql-$(CONDA_MAJOR)
	@prefix=$$(readlink -f .programs/postgresql-$(CONDA_MAJOR)); docker build --quiet --file images/conda-postgres.Dockerfile \
		--build-arg ENGINE=$(ENGINE_IMAGE) --build-arg PREFIX="$$prefix" --tag $(CONDA_IMAGE) "$$prefix" >&2
	@echo $(CONDA_IMAGE)

postgis-image:  ## the engine image with PostGIS, after `make images` (ENGINE_IMAGE=..., POSTGIS_IMAGE=...; MAJORS as for `make images`)
	$(DOCKER_BUILD) --file images/postgis.Dockerfile --build-arg ENGINE=$(ENGINE_IMAGE) --build-arg PG_MAJOR=$(PG_MAJOR) --tag $(POSTGIS_IMAGE) .
	for major in $(OTHER_MAJORS); do \
		$(DOCKER_BUILD) --file images/postgis.Dockerfile --build-arg ENGINE=$(call engine_image,$$major) --build-arg PG_MAJOR=$$major \
			--tag $(call postgis_image,$$major) . || exit; \
	done

# MYSQL_FROM names an image with MySQL's programs. Without it they are conda-forge's for 8.4, which need micromamba and
# Linux, or those of Debian's suite unstable, which need apt.
MYSQL_STAGE = $(STAGE):mysql-$(or $(MYSQL_SERIES),8.4)
mysql-image: base-image  ## the engine image for MySQL (MYSQL_SERIES=9.7; MYSQL_FROM=mysql:8.4 takes the official programs; BASE=..., MYSQL_IMAGE=...)
ifdef MYSQL_FROM
	$(if $(REFRESH),docker pull --quiet $(if $(PLATFORM),--platform $(PLATFORM)) $(MYSQL_FROM))
else ifeq ($(filter-out 8.4,$(MYSQL_SERIES)),)
	MYSQL_BIN= tools/prepare mysql
	$(BUILD) --file images/conda-mysql.Dockerfile --tag $(MYSQL_STAGE) .programs/mysql
else
	tools/prepare mysql-$(MYSQL_SERIES)
	$(BUILD) --file images/debian-mysql.Dockerfile --tag $(MYSQL_STAGE) .programs/mysql-$(MYSQL_SERIES)/usr
endif
	$(BUILD) --file images/engine.Dockerfile --target runtime --tag $(STAGE):runtime .
	$(BUILD) --file images/engine.Dockerfile --target project --tag $(STAGE):project .
	$(DOCKER_BUILD) --file images/mysql.Dockerfile --build-arg MYSQL=$(or $(MYSQL_FROM),$(MYSQL_STAGE)) --tag $(MYSQL_IMAGE) .

# Only the scenarios on kind need it, so `make images` needs no micromamba. Prints the name of the image.
S3_IMAGE ?= borealis/s3:$(VERSION)
s3-image: base-image
	@tools/prepare seaweedfs
	@$(BUILD) --file images/s3.Dockerfile --tag $(S3_IMAGE) .programs/seaweedfs/bin >&2
	@echo $(S3_IMAGE)

image-names:
	@echo $(OPERATOR_IMAGE) $(ENGINE_IMAGE) $(CLIENT_IMAGE) $(MYSQL_IMAGE) $(POSTGIS_IMAGE)

release: setup  ## all files of a release, in dist (REGISTRY=... is required; PLATFORM=linux/arm64 builds only that one; MAJORS=17; WITHOUT_IMAGES=1)
	tools/prepare syft
	tools/prepare helm
	$(BIN)/python -m tools.release --registry '$(REGISTRY)' $(if $(PLATFORM),--platform $(PLATFORM)) \
		$(if $(MAJORS),--majors $(MAJORS)) $(if $(WITHOUT_IMAGES),--without-images)

release-images: server-images postgis-image

release-image-names:
	@echo $(OPERATOR_IMAGE) $(ENGINE_IMAGE) $(POSTGIS_IMAGE) \
		$(foreach major,$(OTHER_MAJORS),$(call engine_image,$(major)) $(call postgis_image,$(major)))

version: setup  ## write a new version number into the package, the chart and the names of images (TO=1.2.0)
	tools/prepare helm
	$(BIN)/python -m tools.release.version '$(TO)'
	$(MAKE) --no-print-directory setup manifest

kind: runtime  ## a kind cluster with the operator and a database, and its console; needs docker (`make kind-down` deletes it)
	@tools/prepare kubernetes
	@$(BIN)/python -m e2e.trial

kind-down: runtime
	@$(BIN)/python -m e2e.trial --down

screenshot: setup  ## the README's picture of the console
	tools/prepare postgres
	tools/prepare browser
	$(BIN)/python -m tools.screenshot

manifest:  ## the chart's copy of crds/, and deploy/borealis.yaml, rendered from the chart
	rm -rf helm/borealis/crds
	cp -R crds helm/borealis/crds
	deploy/render > deploy/borealis.yaml.new || { rm deploy/borealis.yaml.new; exit 1; }
	mv deploy/borealis.yaml.new deploy/borealis.yaml

e2e: setup  ## every scenario on a kind cluster of its own (FILES=... chooses some, KEEP=1 keeps it, DEPTH=full repeats the failovers)
	@for tool in docker kind kubectl helm; do command -v $$tool >/dev/null || \
		{ echo "make e2e needs $$tool: install it and say make e2e again" >&2; exit 1; }; done
	rm -rf e2e/out
	$(BIN)/python -m pytest $(or $(FILES),e2e) --verbose -s -rfEs --durations 10

clean:  ## remove what the other targets made: environment, caches, reports, the kind cluster of e2e
	-@if command -v kind >/dev/null; then kind delete clusters borealis-e2e borealis-e2e-second 2>/dev/null; fi
	rm -rf $(VENV) build dist e2e/out .stamps .pytest_cache .mypy_cache .ruff_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -prune -exec rm -rf {} +
