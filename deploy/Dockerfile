# From the root of the repository: docker build -f deploy/Dockerfile -t orbitkv:local .

FROM node:24-bookworm AS build
WORKDIR /src
COPY . .
# Optional peers to add to the image, separated by spaces.
ARG PEERS="@aws-sdk/client-s3"
RUN npm pack --pack-destination /tmp \
 && npm install --global --prefix /opt/orbit --ignore-scripts /tmp/orbitkv-*.tgz $PEERS

FROM node:24-bookworm-slim
RUN apt-get update && apt-get install --yes --no-install-recommends tini && rm -r /var/lib/apt/lists/* \
 && install -d -o 1000 -g 1000 /data /backups
COPY --from=build /opt/orbit /opt/orbit
# A mounted orbit.toml overrides these addresses. The server refuses them until it has a password: set ORBIT_REDIS_REQUIREPASS.
ENV PATH=/opt/orbit/bin:$PATH \
    ORBIT_DATA_DIR=/data/orbit \
    ORBIT_IMAGE_DATA_DIR=/data/orbit \
    ORBIT_REDIS_HOST=0.0.0.0 \
    ORBIT_HTTP_PORT=8080 \
    ORBIT_MONITORING_METRICS_ENDPOINT=0.0.0.0:9090
# Numeric, so that Kubernetes can check runAsNonRoot.
USER 1000:1000
WORKDIR /data
VOLUME /data
# In a cluster, 7390 is the peer port, and Redis Cluster clients are sent to 7391.
EXPOSE 7379 7390 7391 8080 9090
# As process 1, Node would lose early signals and reap no orphans.
ENTRYPOINT ["tini", "-s", "--", "orbit"]
CMD ["serve"]
