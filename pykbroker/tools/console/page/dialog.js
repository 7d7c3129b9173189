// The dialog for changes: a form, followed by the server's preview. Confirming applies the change that the server previewed.

import { apiPost } from "./api.js";
import { formatMessage } from "./components.js";
import { h } from "./dom.js";

/**
 * Open the dialog. An error from any of its steps is shown in it.
 *
 * fields: The form, or a promise of it, as [{name, label, value, hint, kind, options}]. `kind` is "text", "number", "area",
 *   "choice" or "check". A field {draw} creates an element that keeps its own state. Without fields, there is no form.
 * route, request(values): The API route that previews the change, and its parameters.
 * summary(preview): Returns the elements that describe the change.
 * confirmText: Text that the user must type to confirm.
 * action: The title of the button that applies the change.
 * uncertainty: What to say if the console itself fails while it applies the change.
 * isDangerous(preview): Whether the change destroys something.
 * onApplied(preview): Called after the change.
 */
export async function openDialog(options) {
  const { title, route, request, summary, confirmText, action, isDangerous, onApplied } = options;
  const { uncertainty = "the change may have been applied" } = options;
  const dialog = h("dialog", { "aria-label": title, onclose: () => dialog.open || dialog.remove() });
  const show = () => {
    document.body.append(dialog);
    dialog.showModal();
  };
  const close = () => dialog.close();
  const cancel = { title: "Cancel", run: close };
  let fields;
  let values;

  const showForm = () => {
    const content = fields.map((field) => (field.draw ? field.draw() : input(field, values)));
    showStep(dialog, title, content, cancel, { title: "Continue", run: showPreview, kind: "strong" });
  };

  const showPreview = async () => {
    const preview = await apiPost(route, request(values));
    const confirmInput = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
    const confirmField =
      confirmText &&
      h("label", null, h("span", null, "Type ", h("strong", null, confirmText), " to confirm"), confirmInput);
    let applying; // A preview is applied once, so a second press shows the outcome of the first.
    const apply = async () => {
      if (confirmText && confirmInput.value !== confirmText)
        throw new Error(`“${confirmInput.value}” does not match`);
      applying ??= apiPost("apply", { change: preview.change });
      try {
        await applying;
      } catch (error) {
        if (!dialog.open) show(); // The user has pressed Escape meanwhile.
        if (error.kind !== "gone" && error.kind !== "bug") throw error;
        const cause = error.kind === "gone" ? "the console did not respond" : error.message;
        throw new Error(`${cause}; ${uncertainty}, so check that before you repeat it`);
      }
      close();
      onApplied(preview);
    };
    const back = fields.length ? { title: "Back", run: showForm } : cancel;
    const kind = isDangerous?.(preview) ? "danger strong" : "strong";
    showStep(dialog, title, [summary(preview), confirmField], back, { title: action, run: apply, kind });
  };

  show();
  showStep(dialog, title, h("p", { class: "waiting" }, "Loading…"), cancel);
  try {
    fields = (await options.fields) ?? [];
    values = Object.fromEntries(fields.map((field) => [field.name, field.value ?? ""]));
    if (fields.length) showForm();
    else await showPreview();
  } catch (error) {
    const message = h("p", { class: "bad", role: "alert" }, formatMessage(error.message));
    showStep(dialog, title, message, { title: "Close", run: close });
  }
}

/**
 * Show one step, with the buttons `back` and `next`, each {title, run, kind}.
 *
 * The gesture that ends one step must not end the next, whose button is in the same place. So the buttons ignore the second
 * click of a double click, and do not get the focus, where a repeated Enter would press them.
 */
function showStep(dialog, title, content, back, next = null) {
  const heading = h("h2", { tabindex: "-1" }, title);
  const errorLine = h("p", { class: "bad", role: "alert" });
  const isBusy = () => form.ariaBusy === "true"; // A disabled button would lose the focus.
  const onsubmit = async (event) => {
    event.preventDefault();
    if (isBusy()) return;
    form.ariaBusy = "true";
    try {
      await next.run();
    } catch (error) {
      errorLine.replaceChildren(...formatMessage(error.message));
    }
    form.ariaBusy = "false";
  };
  const isSingleClick = (event) => event.detail <= 1;
  const onBack = (event) => {
    if (isSingleClick(event) && !isBusy()) back.run();
  };
  const onNext = (event) => {
    if (!isSingleClick(event)) event.preventDefault();
  };
  const buttons = [
    h("button", { type: "button", onclick: onBack }, back.title),
    next && h("button", { class: next.kind, onclick: onNext }, next.title),
  ];
  const form = h("form", { onsubmit }, heading, content, errorLine, h("p", { class: "buttons" }, buttons));
  dialog.replaceChildren(form);
  (form.querySelector("input, textarea") ?? heading).focus();
}

function input({ name, label, hint, kind, options, ...attributes }, values) {
  if (kind === "check") {
    const store = (event) => (values[name] = event.target.checked);
    return h(
      "label",
      { class: "check" },
      h("input", { type: "checkbox", checked: values[name] === true, onchange: store }),
      label,
    );
  }
  const store = (event) => (values[name] = event.target.value);
  const common = { name, oninput: store, autocomplete: "off", spellcheck: "false" };
  let field;
  if (kind === "area") {
    field = h("textarea", { ...common, rows: attributes.rows ?? 3 });
    field.value = values[name];
  } else if (kind === "choice") {
    field = h(
      "select",
      common,
      options.map(([value, title]) => h("option", { value, selected: value === values[name] }, title)),
    );
  } else
    field = h("input", {
      ...attributes,
      ...common,
      value: values[name],
      inputmode: kind === "number" && "numeric",
    });
  return h("label", null, h("span", null, label), field, hint && h("small", null, hint));
}
