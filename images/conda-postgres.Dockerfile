# An engine image with another major version from conda-forge, for tests without access to PostgreSQL's apt repository.
# It has neither pgaudit nor the other extensions outside contrib. `make conda-image` builds it from that version's folder.
ARG ENGINE=borealis/engine:17-dev

FROM $ENGINE
# The programs have their prefix compiled in
ARG PREFIX
COPY . $PREFIX
USER 0
RUN trust-extensions "$PREFIX/share"
USER 10001:10001
ENV PG_BIN=$PREFIX/bin
