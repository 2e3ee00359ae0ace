# Builds the images and the Debian packages of a tag such as v1.7.0, for amd64 and arm64. See doc/install.md.
# Each architecture builds on a runner of its own, because an emulator would take many times as long.
name: release

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    outputs:
      number: ${{ steps.names.outputs.number }}
      registry: ${{ steps.names.outputs.registry }}
    steps:
      - uses: actions/checkout@v7
      - name: The changelog must begin with this version and its date
        run: grep -m 1 '^## ' doc/changelog.md | grep -F "## ${GITHUB_REF_NAME#v} (2"
      - id: names
        run: |
          echo "number=${GITHUB_REF_NAME#v}" >>"$GITHUB_OUTPUT"
          echo "registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_OUTPUT"

  # Nothing is built or uploaded unless the full run passes.
  test:
    needs: version
    uses: ./.github/workflows/nightly.yml

  images:
    needs: [version, test]
    strategy:
      matrix:
        arch: [amd64, arm64]
        major: [15, 16, 17, 18, 19]
    runs-on: ${{ matrix.arch == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    permissions:
      contents: read
      packages: write
    env:
      REGISTRY: ${{ needs.version.outputs.registry }}
      VERSION: ${{ needs.version.outputs.number }}
      MAJOR: ${{ matrix.major }}
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v7
      - name: Build
        run: |
          build() {
            docker build -f src/packaging/Containerfile --build-arg "BASE=docker.io/library/postgres:$MAJOR-trixie" \
              --target "$1" -t "$REGISTRY/$2-$ARCH" .
            echo "$REGISTRY/$2" >>"$RUNNER_TEMP/images"
          }
          build server "postgres-qlog:$VERSION-$MAJOR"
          build dev "postgres-qlog-dev:$VERSION-$MAJOR"
          if [ "$MAJOR" -ge 18 ]; then build extension "qlog-extension:$VERSION-$MAJOR"; fi

          # The console is the same for every version of PostgreSQL.
          if [ "$MAJOR" -eq 18 ]; then build console "qlog-console:$VERSION"; fi
      - name: Push and pop a message
        timeout-minutes: 3
        run: |
          docker run -d --name server -e POSTGRES_PASSWORD=test "$REGISTRY/postgres-qlog-dev:$VERSION-$MAJOR-$ARCH"
          until docker exec server pg_isready -h 127.0.0.1; do sleep 1; done
          docker exec server psql -U postgres -c "SELECT qlog.queue_push('jobs', '[42]')"
          docker exec server psql -U postgres -Atc "SELECT payload FROM qlog.queue_pop('jobs')" | grep -Fx '[42]'
      - name: Upload
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io -u "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          while read -r image; do docker push "$image-$ARCH"; done <"$RUNNER_TEMP/images"
      - uses: actions/upload-artifact@v7
        with:
          name: images-${{ matrix.major }}-${{ matrix.arch }}
          path: ${{ runner.temp }}/images

  packages:
    needs: [version, test]
    strategy:
      matrix:
        arch: [amd64, arm64]
        suite: [bookworm, trixie]
        major: [15, 16, 17, 18, 19]
    runs-on: ${{ matrix.arch == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    container: debian:${{ matrix.suite }}
    env:
      DEBIAN_FRONTEND: noninteractive
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchain
      # Each Debian suite has one version of PostgreSQL. The others come from the PostgreSQL project's repository.
      - if: ${{ !(matrix.suite == 'bookworm' && matrix.major == 15 || matrix.suite == 'trixie' && matrix.major == 17) }}
        run: |
          apt-get install -y --no-install-recommends postgresql-common
          /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y
      - run: make deb PG_CONFIG=/usr/lib/postgresql/${{ matrix.major }}/bin/pg_config
      - run: make test-optimized DEPS=build TESTS='regress isolation' PG_CONFIG=/usr/lib/postgresql/${{ matrix.major }}/bin/pg_config
      # The package of pgmq's functions is the same for both architectures.
      - if: matrix.arch == 'arm64'
        run: rm build/deb/*_all.deb
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.suite }}-${{ matrix.major }}-${{ matrix.arch }}
          path: build/deb/*.deb

  publish:
    needs: [version, images, packages]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: '{images,packages}-*'
          path: build/artifacts
      - name: Join both architectures under one tag
        run: |
          docker login ghcr.io -u "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          sort -u build/artifacts/images-*/images | while read -r image; do
            docker buildx imagetools create -t "$image" "$image-amd64" "$image-arm64"
          done
      - name: Draft the release
        run: |
          make dist
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md in the source archive.' \
            build/dist/*.tar.gz build/artifacts/packages-*/*.deb
