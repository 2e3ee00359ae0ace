// Prints a line for each span. Load it with --import, so that it comes before pg.
//   npm install @opentelemetry/{api,core,context-async-hooks,sdk-trace,instrumentation-pg}
import { context, propagation, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import { PgInstrumentation } from '@opentelemetry/instrumentation-pg';
import { TracerProvider } from '@opentelemetry/sdk-trace';

// A real application has a BatchSpanProcessor here, and shuts it down in the runner's onExit.
const printer = {
  onStart() {},
  onEnd: (span) => console.log(`trace ${span.spanContext().traceId}: ${span.name}`),
  async forceFlush() {},
  async shutdown() {},
};

context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
propagation.setGlobalPropagator(new W3CTraceContextPropagator());
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [printer] }));
new PgInstrumentation().enable();

const { instrument } = await import('qlog-pg/telemetry');
instrument();
