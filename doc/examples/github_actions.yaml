# A job of GitHub Actions whose tests use qlog. Push the image for development to your registry, and name it below.
# actionlint accepts this workflow, but it has never been run by GitHub.
on: push
jobs:
  test:
    runs-on: ubuntu-24.04
    services:
      postgres:
        image: ghcr.io/example/postgres-qlog-dev:4.0.0-18
        env:
          POSTGRES_PASSWORD: test
        ports:
          - 5432:5432
        options: --health-cmd "pg_isready -h 127.0.0.1" --health-interval 2s --health-retries 60
    env:
      PGHOST: 127.0.0.1
      PGUSER: postgres
      PGPASSWORD: test
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with: { node-version: 26 }
      - run: npm ci && npm test
