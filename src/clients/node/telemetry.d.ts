import type { MeterProvider, TracerProvider } from '@opentelemetry/api';

export interface TelemetryOptions {
  /** The global one by default. */
  tracerProvider?: TracerProvider;
  /** The global one by default, which must already be registered. */
  meterProvider?: MeterProvider;
  /** Each run of a job begins a trace, which links to the push. */
  traceEachRun?: boolean;
}

/**
 * Turns on traces and metrics for all pushes and runners of the process. It needs the package
 * `@opentelemetry/api`. A second call replaces the first.
 */
export function instrument(options?: TelemetryOptions): void;

/** Turns them off again. */
export function uninstrument(): void;
