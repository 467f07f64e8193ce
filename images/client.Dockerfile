# A client to test a cluster with: psql, psycopg, asyncpg, JDBC, SQLAlchemy and `borealis ledger`, on top of the engine image.
# Build from the root of the project: docker build -f images/client.Dockerfile --build-arg ENGINE=... .
ARG BASE=debian:trixie-slim
ARG ENGINE=borealis/engine:17-dev

# The first steps are those of the other images, so docker has them in its cache.
FROM $BASE AS toolchain
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
WORKDIR /src
COPY .python-version constraints.txt ./
COPY tools/toolchain tools/conda_forge.py tools/
COPY images/install-python images/monotonic_waits.c images/
RUN images/install-python

FROM $BASE AS python
# Documentation and translations are removed, also those of the base image.
RUN printf 'path-exclude=%s\n' '/usr/share/doc/*' '/usr/share/man/*' '/usr/share/locale/*' > /etc/dpkg/dpkg.cfg.d/slim \
 && apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates libffi8 libsqlite3-0 netbase tzdata \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/log/* /usr/share/doc/* /usr/share/man/* /usr/share/locale/*
COPY --from=toolchain /opt/python /opt/python
COPY images/check_python.py /usr/local/bin/
RUN ln -s /opt/python/bin/python3 /usr/local/bin/ && python3 /usr/local/bin/check_python.py

FROM python AS wanted
WORKDIR /src
COPY images/requirements.py pyproject.toml ./
RUN (python3 requirements.py local && printf '%s\n' sqlalchemy asyncpg) > requirements.txt

FROM python AS dependencies
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
COPY constraints.txt /src/
COPY --from=toolchain /opt/build /opt/build
RUN python3 -m venv --without-pip /opt/borealis \
 && /opt/build/bin/pip install --quiet --no-cache-dir --constraint /src/constraints.txt hatchling
COPY --from=wanted /src/requirements.txt /src/
RUN python3 -m venv --without-pip /opt/client \
 && /opt/build/bin/pip --python /opt/client/bin/python install --quiet --no-cache-dir --no-compile \
    --constraint /src/constraints.txt --requirement /src/requirements.txt \
 && python3 -m compileall -q -j 0 -x '/kubernetes/(aio/)?client/(api|models)/' /opt/client/lib

FROM dependencies AS project
WORKDIR /src
COPY . .
RUN /opt/build/bin/pip wheel --quiet --no-deps --no-build-isolation --wheel-dir /wheels . \
 && /opt/build/bin/pip --python /opt/client/bin/python install --quiet --no-cache-dir --no-deps --prefix /out /wheels/*.whl

# Java's files alone, so that a new engine image does not install them again. Its runtime also runs source files.
FROM python AS java
RUN mkdir -p /usr/share/man/man1 && apt-get update \
 && apt-get install -y --no-install-recommends openjdk-25-jre-headless libpostgresql-jdbc-java \
 && rm -f /usr/lib/jvm/java-25-openjdk-*/lib/server/classes_*.jsa && find -L /usr/lib/jvm -type l -delete \
 && mkdir /java && cp -rL /usr/lib/jvm/java-25-openjdk-* /java/runtime && cp -L /usr/share/java/postgresql.jar /java/

FROM $ENGINE
COPY --from=java /java /opt/java
COPY --from=dependencies /opt/client /opt/client
COPY --from=project /out /opt/client
ENV PATH=/opt/client/bin:/opt/java/runtime/bin:/usr/local/bin:/usr/bin:/bin
CMD ["sleep", "infinity"]
