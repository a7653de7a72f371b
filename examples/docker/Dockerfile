# A crewlet node in a container. Build it from the repository's root:
#
#   docker build -f examples/docker/Dockerfile -t crewlet .
FROM python:3.14-slim AS build

# Only these files are copied, because a checkout may hold secrets and the data of nodes.
WORKDIR /usr/src/crewlet
COPY pyproject.toml setup.cfg constraints.txt README.md LICENSE ./
COPY actors actors
COPY crewlet crewlet
RUN python -m venv /opt/crewlet \
    && /opt/crewlet/bin/pip install --no-cache-dir -c constraints.txt ".[agents,oidc,otel]"

FROM python:3.14-slim

# tini is process 1: it forwards signals and reaps processes that command handlers leave behind.
# Workspaces need git, and their sandbox needs bubblewrap.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends \
        tini git git-lfs openssh-client bubblewrap \
    && rm -rf /var/lib/apt/lists/*

COPY --from=build /opt/crewlet /opt/crewlet
RUN ln -s /opt/crewlet/bin/crewlet /usr/local/bin/crewlet

RUN useradd --system --uid 1000 --create-home crewlet \
    && install -d -m 0700 -o crewlet -g crewlet /var/lib/crewlet /srv/crewlet \
    && install -d -m 0755 /etc/crewlet
USER crewlet
WORKDIR /home/crewlet

ENV CREWLET_DATA=/var/lib/crewlet PYTHONUNBUFFERED=1
VOLUME /var/lib/crewlet
EXPOSE 8400 18400
STOPSIGNAL SIGTERM

ENTRYPOINT ["tini", "--", "crewlet"]
# For a fleet, whose nodes never write their file. README.md has the command of a single node.
CMD ["up", "/etc/crewlet/company.yaml", "--node", "/etc/crewlet/node.yaml", "--data", "/var/lib/crewlet", "--quiet"]
