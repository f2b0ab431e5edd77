# From the root of the repository: docker build -f deploy/Dockerfile -t orbitkv:local .

FROM node:24-bookworm AS build
WORKDIR /src
COPY . .
# Optional peers to add to the image, separated by spaces.
ARG PEERS="@aws-sdk/client-s3"
RUN npm pack --pack-destination /tmp \
 && npm install --global --prefix /opt/orbit --ignore-scripts /tmp/orbitkv-*.tgz $PEERS

FROM node:24-bookworm-slim
COPY --from=build /opt/orbit /opt/orbit
RUN install -d -o 1000 -g 1000 /data
# The server refuses these addresses until it has a password: set ORBIT_REDIS_REQUIREPASS.
ENV PATH=/opt/orbit/bin:$PATH \
    ORBIT_DATA_DIR=/data/orbit \
    ORBIT_REDIS_HOST=0.0.0.0 \
    ORBIT_HTTP_PORT=8080 \
    ORBIT_MONITORING_METRICS_ENDPOINT=0.0.0.0:9090
# Numeric, so that Kubernetes can check runAsNonRoot.
USER 1000:1000
WORKDIR /data
VOLUME /data
EXPOSE 7379 7390 8080 9090
ENTRYPOINT ["orbit"]
CMD ["serve"]
