# Runs keyquake against your own image. The host only needs Docker:
#
#   KEYQUAKE_RESULTS=$PWD/results IMAGE=elastickv:head docker compose -f docker/compose.yaml run --rm keyquake
#
# Build the keyquake image from docker/Dockerfile. The results directory must be an absolute path.
# It is mounted at the same path in the container, because keyquake passes that path to the nodes' containers.
services:
  keyquake:
    image: ${KEYQUAKE_IMAGE:-keyquake}
    command:
      - run
      - --runtime=docker
      - --system=${SYSTEM:-elastickv}
      - --image=${IMAGE:?the image of the store to test}
      - --time=${TIME:-60s}
    environment:
      KEYQUAKE_RESULTS: ${KEYQUAKE_RESULTS:?an absolute path for the results}
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - ${KEYQUAKE_RESULTS}:${KEYQUAKE_RESULTS}
    # SELinux would deny access to both volumes. Without SELinux, this option has no effect.
    security_opt:
      - label=disable
    # Share the host's PID namespace, so that a later run can check whether the owner of a heal journal is alive.
    pid: host
