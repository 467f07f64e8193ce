# The operator: Python, its pinned dependencies, and the project on top.
# Build from the root of the project: docker build -f images/operator.Dockerfile .
ARG BASE=debian:trixie-slim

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
RUN python3 requirements.py operator > requirements.txt

FROM python AS dependencies
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
RUN apt-get update && apt-get install -y --no-install-recommends binutils && rm -rf /var/lib/apt/lists/*
COPY constraints.txt /src/
COPY --from=toolchain /opt/build /opt/build
RUN python3 -m venv --without-pip /opt/borealis \
 && /opt/build/bin/pip install --quiet --no-cache-dir --constraint /src/constraints.txt hatchling
COPY --from=wanted /src/requirements.txt /src/
RUN /opt/build/bin/pip --python /opt/borealis/bin/python install --quiet --no-cache-dir --no-compile \
    --constraint /src/constraints.txt --requirement /src/requirements.txt \
 && find /opt/borealis -type f -name '*.[ch]' -delete -o -type f -name '*.py[xi]' -delete -o -type f -name '*.pxd' -delete
# Some wheels come with debugging information, which takes up to nine tenths of an extension module.
RUN find /opt/borealis '(' -name '*.cpython-*.so' -o -name '*.abi3*.so' ')' -size +400k -not -path '*/psycopg_binary/*' \
    -exec strip --strip-unneeded {} +
# The Kubernetes client has 80 MB of generated models, and only its asynchronous half is imported.
COPY images/archive.py /src/
RUN cd /opt/borealis/lib/python3*/site-packages \
 && python3 /src/archive.py kubernetes 'client/api/*' 'client/models/*' \
 && python3 -m compileall -q -j 0 "$PWD" \
 && /opt/borealis/bin/python -c 'import kubernetes.aio.client, kubernetes.aio.config'

FROM dependencies AS project
WORKDIR /src
COPY . .
RUN /opt/build/bin/pip wheel --quiet --no-deps --no-build-isolation --wheel-dir /wheels . \
 && /opt/build/bin/pip --python /opt/borealis/bin/python install --quiet --no-cache-dir --no-deps --prefix /out /wheels/*.whl
# The contracts in pyproject.toml forbid the operator and the console to import these.
RUN cd /out/lib/python3*/site-packages/borealis_engine && rm -r engines instance main storage

# Python converts encodings by itself, without the modules of the C library.
FROM python AS system
RUN rm -r /usr/lib/*/gconv

# Files that a later layer deletes still count for the image's size, so everything is copied into one new layer.
FROM scratch
COPY --from=system / /
RUN groupadd --gid 10001 borealis && useradd --uid 10001 --gid 10001 --no-create-home --shell /usr/sbin/nologin borealis
ENV PATH=/opt/borealis/bin:/usr/local/bin:/usr/bin:/bin PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
COPY --from=dependencies /opt/borealis /opt/borealis
COPY --from=project /out /opt/borealis
USER 10001:10001
CMD ["borealis-operator"]
