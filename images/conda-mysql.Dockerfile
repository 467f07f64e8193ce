# MySQL from conda-forge as a source for mysql.Dockerfile. `make mysql-image` builds it from the folder of that MySQL.
ARG BASE=debian:trixie-slim

FROM $BASE
COPY . /opt/conda-mysql
ENV PATH=/opt/conda-mysql/bin:/usr/local/bin:/usr/bin:/bin
