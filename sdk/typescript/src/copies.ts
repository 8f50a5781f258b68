// Makes `instanceof` work across copies of the package, as when a program both imports and requires it.

/** Marks each class with a global symbol, and tests for that. The keys are given, since minifiers rename classes. */
export function shareClasses(classes: Record<string, abstract new (...parts: never[]) => object>): void {
  for (const [name, shared] of Object.entries(classes)) {
    const mark = Symbol.for(`ringward-client.${name}`);
    Object.defineProperty(shared.prototype, mark, { value: true });
    Object.defineProperty(shared, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        // An application's subclass inherits this method.
        return this === shared ? mark in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
      },
    });
  }
}
