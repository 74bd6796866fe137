# Builds an image that contains only the keyquake executable and its shared libraries.
# Run this from the repository root:
#
#   docker build -f docker/Dockerfile -t keyquake .
#
# BUILD selects the builder image, which needs cargo and a C compiler.
ARG BUILD=rust:1.100-slim

FROM ${BUILD} AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked --bin keyquake \
    && mkdir -p /root-of-image/tmp \
    && cp target/release/keyquake /root-of-image/keyquake \
    && ldd target/release/keyquake | grep -o '/[^ ]*' | xargs -I '{}' cp --parents -L '{}' /root-of-image

FROM scratch
COPY --from=build /root-of-image /
ENV PATH=/
ENTRYPOINT ["/keyquake"]
